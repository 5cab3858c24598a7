"""Checks a page with axe-core, which finds what hinders readers who use a keyboard or a screen reader, or see badly."""

CHECK = """async () => {
    const root = document.documentElement;
    const found = [];
    const check = async (options) => {
        // Halfway through a transition, a colour may lack contrast.
        for (const each of document.getAnimations()) if (each instanceof CSSTransition) each.finish();
        const { violations } = await axe.run({ resultTypes: ["violations"], ...options });
        for (const { id, nodes } of violations) {
            found.push(...nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
        }
    };
    await check({ rules: { "label-content-name-mismatch": { enabled: true } } });

    // Only the colours differ in the dark theme.  Without a background, axe-core would take the page for white.
    if (getComputedStyle(root).colorScheme !== "normal") {
        root.style.cssText = "color-scheme: dark; background: Canvas";
        await check({ runOnly: ["color-contrast", "link-in-text-block"] });
        root.style.cssText = "";
    }
    return found;
}"""


def violations(page):
    """Return a line for each element that breaks a rule, in the light or the dark theme.  Await it for an async page."""
    from axe_playwright_python.base import AXE_SCRIPT  # only `make test-page` installs it

    return page.evaluate(f"() => {{ if (!window.axe) {{ {AXE_SCRIPT} }} return ({CHECK})(); }}")
