"""The protocols of clients, one package each."""
