"""The source of the shortener.  mini.toml says how it is run."""
