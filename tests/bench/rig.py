"""Reads the tables that a benchmark prints."""


def cells(report):
    """Return the cells of each line of a report's tables, by the title of the line."""
    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in report if line.startswith("|")]
    return {title: [cell.replace(",", "") for cell in rest] for title, *rest in lines if title.strip("-")}
