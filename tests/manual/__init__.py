"""The manual says what is true: its commands run, its links resolve, and its figures are those of the reports."""
