"""Where backups are kept: a folder, or a prefix in an S3 bucket."""
