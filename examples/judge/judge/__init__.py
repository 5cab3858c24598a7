"""The source of the judge.  mini.toml says how it is run."""
