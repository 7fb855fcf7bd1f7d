"""Sign-in, the user's account, and the audit log."""
