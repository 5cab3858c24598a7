"""Orders, with an outbox, a saga and a view.  README.md has the tour."""
