"""The source of the shop.  mini.toml says how it is run."""
