"""Pages for people outside the team: share links and status pages. Also saved views."""
