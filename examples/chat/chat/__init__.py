"""The source of the application.  mini.toml says how it is run."""
