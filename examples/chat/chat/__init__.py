"""The source of the chat.  mini.toml says how it is run."""
