"""Notes about outages, for the team or for status pages: who reads them, and how they are changed."""
