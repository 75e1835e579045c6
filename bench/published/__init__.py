"""What the manual shows of the benchmark, and the saved parts of the run from which it is written."""
