"""Finds the labels of a picture that cannot be read."""

COLLISIONS = """() => {
    const boxOf = (element) => element.getBoundingClientRect();
    const overlap = (one, other, from, to) => Math.min(one[to], other[to]) - Math.max(one[from], other[from]);
    // The box of a text is higher than its letters, so two lines may share a few pixels.
    const touch = (one, other) => overlap(one, other, "left", "right") > 0 && overlap(one, other, "top", "bottom") > 4;
    const labels = [...document.querySelectorAll(".picture text")];
    const panels = [...document.querySelectorAll(".picture .panel")].map(boxOf);
    return labels.flatMap((label, index) => {
        const box = boxOf(label);
        const others = labels.slice(0, index).filter((other) => touch(box, boxOf(other)));
        const crossed = panels.filter((panel) => touch(box, panel) && (box.left < panel.left || box.right > panel.right));
        return [
            ...others.map((other) => `${label.textContent} covers ${other.textContent}`),
            ...crossed.map(() => `${label.textContent} crosses the edge of a panel`),
        ];
    });
}"""


def collisions(page):
    """Return a sentence for each label that covers another one, or crosses the edge of a panel."""
    return page.evaluate(COLLISIONS)
