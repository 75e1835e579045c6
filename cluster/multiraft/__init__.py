"""All groups of one node as one pure machine: host.py hands each input to the other parts."""
