// Returns a description of each visible text that overlaps another, is clipped, or leaves its drawing.
(() => {
  const slack = 1; // px
  const found = [];
  const quote = (node) => JSON.stringify(node.data.trim().slice(0, 40));
  const common = (a, b) => ({
    left: Math.max(a.left, b.left), right: Math.min(a.right, b.right), top: Math.max(a.top, b.top), bottom: Math.min(a.bottom, b.bottom),
  });
  const hasArea = (r) => r.right - r.left > slack && r.bottom - r.top > slack;

  // visiblePart returns the part of a line of text that the ancestors of its node show. Text that the
  // user can scroll to is not clipped, and neither is text that is only meant for screen readers.
  function visiblePart(node, line) {
    let clippedBy;
    for (let el = node.parentElement; el !== document.body && hasArea(line); el = el.parentElement) {
      const style = getComputedStyle(el);
      if (style.display === "contents" || (style.overflow === "visible" && !(el instanceof SVGSVGElement))) continue;
      const box = el.getBoundingClientRect();
      if (box.width <= 1 || box.height <= 1) return undefined;
      const scrolls = (overflow) => overflow === "auto" || overflow === "scroll";
      const outX = line.left < box.left - slack || line.right > box.right + slack;
      const outY = line.top < box.top - slack || line.bottom > box.bottom + slack;
      if ((outX && !scrolls(style.overflowX)) || (outY && !scrolls(style.overflowY))) clippedBy ??= el;
      line = common(line, box);
    }
    if (clippedBy) found.push(`${quote(node)} is clipped by <${clippedBy.localName} id="${clippedBy.id}" class="${clippedBy.getAttribute("class") ?? ""}">`);
    return hasArea(line) ? line : undefined;
  }

  const lines = [];
  const walker = document.createTreeWalker(document.querySelector(":modal") ?? document.body, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const node = walker.currentNode;
    const parent = node.parentElement;
    if (!node.data.trim() || parent.closest("title, option, textarea") || !parent.checkVisibility({ opacityProperty: true, visibilityProperty: true })) continue;
    if (parent.matches("details:not([open])")) continue;
    const range = document.createRange();
    range.selectNodeContents(node);
    for (const r of range.getClientRects()) {
      const blank = r.height * 0.12; // the box of a line is taller than its letters
      const box = visiblePart(node, { left: r.left, right: r.right, top: r.top + blank, bottom: r.bottom - blank });
      if (box) lines.push({ node, box });
    }
  }
  lines.forEach((a, i) => {
    for (const b of lines.slice(i + 1)) {
      if (a.node !== b.node && hasArea(common(a.box, b.box))) found.push(`${quote(a.node)} overlaps ${quote(b.node)}`);
    }
  });
  return [...new Set(found)];
})()
