"""Health checks for load balancers and Kubernetes."""
