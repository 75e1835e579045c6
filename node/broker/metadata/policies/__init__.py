"""The rules for policies and parameters: valid definitions, matching and precedence."""
