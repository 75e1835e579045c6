"""`python -m integration.soak --memory`: random ordinary loads on three nodes in small containers."""
