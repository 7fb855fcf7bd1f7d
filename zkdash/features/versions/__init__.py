"""The versions of all servers, and what is known about them."""
