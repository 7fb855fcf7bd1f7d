"""Why a cluster is slow."""
