"""Guide operators through a rolling restart."""
