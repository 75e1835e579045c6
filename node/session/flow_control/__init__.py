"""Flow control: memory budgets for the input and output of clients, rate limits and back-pressure."""
