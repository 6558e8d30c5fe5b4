package acts

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"

	"orch/scripts/testkit/testutil"
)

// auditScript inspects the open dialog, or else the whole page, and returns its accessibility
// problems: contrast (WCAG 2.2: 1.4.3, 1.4.11), touch target size (2.5.5, 44 px), visible focus
// (2.4.7), labels, headings, IDs and horizontal overflow.
const auditScript = `(() => {
const faults = [];
const root = [...document.querySelectorAll("dialog[open]")].pop() ?? document.body;
const name = (e) => e.tagName.toLowerCase() + (e.id ? "#" + e.id : e.className ? "." + e.className : "") + " “" + (e.textContent.trim() || e.getAttribute("aria-label") || "").slice(0, 30) + "”";
const fault = (e, text) => faults.push(name(e) + ": " + text);
const rgba = (text) => {
	const m = /^rgba?\((\d+), (\d+), (\d+)(?:, ([\d.]+))?\)$/.exec(text);
	if (!m) throw new Error("not a colour: " + text);
	return [+m[1], +m[2], +m[3], m[4] === undefined ? 1 : +m[4]];
};
const over = (a, b) => a.slice(0, 3).map((x, i) => x * a[3] + b[i] * (1 - a[3])).concat(1);
const behind = (e) => {
	const layers = [];
	for (let x = e; x; x = x.parentElement) {
		const c = rgba(getComputedStyle(x).backgroundColor);
		if (c[3] > 0) layers.push(c);
		if (c[3] === 1) break;
	}
	return layers.reduceRight((under, c) => over(c, under), [255, 255, 255, 1]);
};
const luminance = (c) => c.slice(0, 3).map((x) => (x /= 255) <= 0.04045 ? x / 12.92 : ((x + 0.055) / 1.055) ** 2.4).reduce((sum, x, i) => sum + x * [0.2126, 0.7152, 0.0722][i], 0);
const contrast = (a, b) => { const [x, y] = [luminance(over(a, b)), luminance(b)].sort((p, q) => q - p); return (x + 0.05) / (y + 0.05); };
const opacity = (e) => { let o = 1; for (let x = e; x; x = x.parentElement) o *= +getComputedStyle(x).opacity; return o; };
const seen = (e) => e.checkVisibility({ visibilityProperty: true }) && e.getBoundingClientRect().width > 1 && opacity(e) > 0;
const atLeast = (e, what, colour, ground, least) => {
	const c = [...rgba(colour)];
	c[3] *= opacity(e);
	const r = contrast(c, ground);
	if (r < least) fault(e, what + " has a contrast of " + r.toFixed(2) + ", want at least " + least);
};

const texts = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
for (let n = texts.nextNode(); n; n = texts.nextNode()) {
	const e = n.parentElement;
	if (!n.data.trim() || !seen(e) || e.closest(":disabled") || ["SCRIPT", "STYLE", "OPTION", "NOSCRIPT"].includes(e.tagName)) continue;
	const s = getComputedStyle(e);
	const large = parseFloat(s.fontSize) >= 24 || (parseFloat(s.fontSize) >= 18.66 && +s.fontWeight >= 700);
	atLeast(e, "its text", s.color, behind(e), large ? 3 : 4.5);
	if (parseFloat(s.fontSize) < 12) fault(e, "font size is only " + s.fontSize);
}
for (const e of root.querySelectorAll("input, textarea, select")) {
	if (!seen(e)) continue;
	const s = getComputedStyle(e);
	atLeast(e, "its input text", s.color, behind(e), 4.5);
	if (!e.classList.contains("file")) atLeast(e, "its border", s.borderTopColor, behind(e.parentElement), 3);
	if (e.placeholder) atLeast(e, "its placeholder", getComputedStyle(e, "::placeholder").color, behind(e), 4.5);
	if (!e.labels?.length && !e.getAttribute("aria-label")) fault(e, "it has no label");
	if (parseFloat(s.fontSize) < 16) fault(e, "a phone would zoom in on it: " + s.fontSize);
}
const before = document.activeElement;
for (const e of root.querySelectorAll("a[href], button, input, textarea, select")) {
	const file = e.classList.contains("file");
	if (e.disabled || (!file && !seen(e)) || !e.checkVisibility()) continue;
	const shown = file ? e.labels[0] : e;
	document.activeElement?.blur();
	e.focus({ focusVisible: true });
	if (document.activeElement !== e) fault(e, "it cannot be focused");
	const s = getComputedStyle(shown);
	if (s.outlineStyle === "none" || parseFloat(s.outlineWidth) < 2) fault(e, "its focus is not visible");
	else atLeast(shown, "its focus ring", s.outlineColor, behind(parseFloat(s.outlineOffset) < 0 ? shown : shown.parentElement), 3);
	const box = shown.getBoundingClientRect();
	if (!e.closest("p a, h2 a, .skip") && (box.width < 43.9 || box.height < 43.9)) fault(e, "too small for a finger: " + box.width.toFixed() + " × " + box.height.toFixed());
	if (e.tabIndex > 0) fault(e, "it has a positive tabindex");
}
before?.focus({ preventScroll: true });
const levels = [...root.querySelectorAll("h1, h2, h3, h4")].filter(seen).map((h) => +h.tagName[1]);
levels.forEach((l, i) => { if (i > 0 && l > levels[i - 1] + 1) faults.push("a heading of level " + l + " follows one of level " + levels[i - 1]); });
if (root === document.body && (levels[0] !== 1 || document.querySelectorAll("h1").length !== 1)) faults.push("expected exactly one h1, before all other headings");
if (root !== document.body && !document.getElementById(root.getAttribute("aria-labelledby"))?.textContent.trim()) fault(root, "the dialog has no name");
if (root !== document.body && !root.contains(document.activeElement)) fault(root, "the focus is outside of it");
const ids = [...document.querySelectorAll("[id]")].map((e) => e.id);
for (const id of ids) if (ids.indexOf(id) !== ids.lastIndexOf(id)) faults.push("duplicate ID #" + id);
for (const e of document.querySelectorAll("[aria-labelledby], [aria-describedby]")) for (const a of ["aria-labelledby", "aria-describedby"]) if (e.hasAttribute(a) && !document.getElementById(e.getAttribute(a))) fault(e, a + " refers to a missing element");
for (const e of document.querySelectorAll("img:not([alt])")) fault(e, "no alt");
for (const l of ["main", "header", "nav[aria-label]", "footer"]) if (document.querySelectorAll("body > " + l).length !== 1) faults.push("expected exactly one landmark " + l);
if (!document.documentElement.lang || !document.title) faults.push("no language, or no title");
for (const e of [document.documentElement, root]) if (e.scrollWidth > e.clientWidth) fault(e, (e.scrollWidth - e.clientWidth) + " pixels of horizontal overflow");
return faults;
})()`

// rolesNeedingName are the ARIA roles that need an accessible name.
var rolesNeedingName = []string{
	"button", "link", "textbox", "combobox", "dialog", "alertdialog", "navigation", "image", "progressbar", "heading", "option",
}

// audit takes a screenshot and reports the accessibility problems on screen.
func (bt *browserTab) audit(what string) {
	bt.t.Helper()
	bt.screenshot(what)
	for _, fault := range evaluate[[]string](bt, auditScript) {
		bt.t.Errorf("%s, %s: %s", bt.name, what, fault)
	}
	for _, fault := range bt.findUnnamedElements() {
		bt.t.Errorf("%s, %s: %s", bt.name, what, fault)
	}
}

// findUnnamedElements searches the browser's accessibility tree for elements without a name.
func (bt *browserTab) findUnnamedElements() (faults []string) {
	bt.t.Helper()
	roles := map[string]int{}
	for _, n := range callBrowser(bt, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{}).Nodes {
		if n.Ignored || n.Role == nil {
			continue
		}
		role := strings.Trim(string(n.Role.Value), `"`)
		roles[role]++
		if slices.Contains(rolesNeedingName, role) && (n.Name == nil || strings.TrimSpace(strings.Trim(string(n.Name.Value), `"`)) == "") {
			faults = append(faults, fmt.Sprintf("a %s has no name (node %d)", role, n.BackendDOMNodeID))
		}
	}
	if roles["button"] == 0 || roles["RootWebArea"] != 1 {
		faults = append(faults, fmt.Sprintf("unexpected accessibility tree: %v", roles))
	}
	return faults
}

// TestPageAccessibility audits each state of the page, on a phone and a desktop, in light and dark
// mode.
func TestPageAccessibility(t *testing.T) {
	testutil.WithoutRace(t)
	t.Parallel()
	file := jpegFile(t)
	for _, c := range []struct {
		name          string
		width, height int64
		dark          bool
	}{
		{"phone-light", 390, 844, false},
		{"phone-dark", 390, 844, true},
		{"desktop-light", 1366, 768, false},
		{"desktop-dark", 1366, 768, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx := startBrowser(t)
			x, base := startFaultProxy(t)
			v := openTab(t, ctx, "looks-"+c.name, c.width, c.height, c.dark)
			v.do("open", chromedp.Navigate(base))
			v.waitFor("empty", listShows(0))
			v.audit("empty")
			v.do("sign up", chromedp.Click(chromedp.CSS("#account-new")), chromedp.Click(chromedp.CSS("#account-send")))
			v.audit("sign-up-refused")
			v.do("close", chromedp.KeyEvent("\u001b"))
			seedSampleData(t, base, file)
			v.do("reload", chromedp.Reload())
			v.waitFor("a feed",
				"[...document.querySelectorAll('#acts img')].slice(0, 2).every(i => i.naturalWidth === 640) && "+listShows(6))
			v.audit("feed")
			if top := evaluate[float64](v, "document.querySelector('#acts').getBoundingClientRect().top / innerHeight"); top > 1./3 {
				t.Errorf("photos begin after %.0f%% of the screen", 100*top)
			}
			if shift := evaluate[float64](v, "new Promise(done => new PerformanceObserver(l => done(l.getEntries().reduce((sum, e) => sum + e.value, 0))).observe({ type: 'layout-shift', buffered: true }) ?? setTimeout(() => done(0), 300))"); shift > 0.05 {
				t.Errorf("the layout shifts by %.3f while it loads", shift)
			}
			v.signUp("ann of Green Gables")
			v.auditDialogs(file)
			if c.dark == (c.width > 1000) { // once per width and per scheme, because the page takes a while to give up
				v.auditOverload(x, base)
			}
			v.expectNoScriptErrors()
		})
	}
}

// auditDialogs opens and audits each dialog.
func (bt *browserTab) auditDialogs(file string) {
	bt.t.Helper()
	close := chromedp.KeyEvent("\u001b")
	bt.do("share", chromedp.Click(chromedp.CSS("#post-open")), chromedp.Click(chromedp.CSS("#post-send")))
	bt.audit("share-refused")
	bt.do("choose a photo", chromedp.SetUploadFiles(chromedp.CSS("#file"), []string{file}))
	bt.waitFor("preview", previewShown)
	bt.do("write", chromedp.Click(chromedp.CSS("#caption")))
	bt.typeText(strings.Repeat("Carried the shopping up five floors. ", 20))
	bt.audit("share-preview")
	bt.do("send", chromedp.Click(chromedp.CSS("#post-send")))
	bt.waitFor("shared", "!document.querySelector('#post').open && "+listShows(7))
	bt.do("look", chromedp.Click(chromedp.CSS("#acts .shot")))
	bt.waitFor("photo opened", "document.querySelector('#photo-image').naturalWidth === 1600")
	bt.audit("photo")
	bt.do("edit", chromedp.Click(chromedp.CSS("#photo .edit")))
	bt.audit("edit")
	bt.do("delete", chromedp.Click(chromedp.CSS("#edit-cancel")), chromedp.Click(chromedp.CSS("#photo .remove")))
	bt.audit("confirm")
	bt.do("account", chromedp.Click(chromedp.CSS("#confirm-no")), close, chromedp.Click(chromedp.CSS("#account-open")))
	bt.audit("account")
	bt.do("change the password", chromedp.Click(chromedp.CSS("#password-open")),
		chromedp.Click(chromedp.CSS("#password-send")))
	bt.audit("password")
	bt.do("delete the account", close, chromedp.Click(chromedp.CSS("#account-remove")))
	bt.waitFor("choices shown", "document.querySelector('#confirm').open")
	bt.audit("delete-account")
	bt.do("a category", chromedp.Click(chromedp.CSS("#confirm-no")), close,
		chromedp.Click(chromedp.CSS("#categories li:nth-child(2) a")))
	bt.waitFor("listed", "document.querySelector('#title').textContent === 'Neighbours' && "+listShows(7))
	bt.audit("category")
}

// auditOverload audits the messages for an overloaded service, both while retrying and after giving
// up.
func (bt *browserTab) auditOverload(x *faultProxy, base string) {
	bt.t.Helper()
	x.injectFault(1<<30, &injectedFault{status: 503})
	bt.do("load", chromedp.Reload())
	bt.waitFor("message shown", "!document.querySelector('#net').hidden")
	bt.audit("overloaded")
	bt.waitFor("given up", "!document.querySelector('#empty').hidden")
	bt.audit("given-up")
	x.injectFault(0, &injectedFault{})
	bt.waitFor("the list reloads automatically", listShows(7))
}
