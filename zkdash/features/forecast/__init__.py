"""What breaks next."""
