// Client-side routing. A URL identifies a list of acts, and optionally one act that is shown over
// it. Back works as on any page, and every URL can be shared.
let notifyNavigation = () => {};

const decode = (part) => { try { return decodeURIComponent(part); } catch { return part; } };

export const categoryURL = (name) => `/#/c/${encodeURIComponent(name)}`;
export const userURL = (name) => `/#/u/${encodeURIComponent(name)}`;
export const actURL = (id) => `/acts/${id}`;

// currentRoute returns {category | user, act}. The list that an act was opened from stays behind
// it.
export function currentRoute() {
  const act = /^\/acts\/([^/]+)$/.exec(location.pathname)?.[1] ?? "";
  const [, kind, name] = /#\/([cu])\/(.+)$/.exec(act ? history.state?.below ?? "" : location.hash) ?? [];
  const list = kind === "c" ? { category: decode(name) } : kind === "u" ? { user: decode(name) } : {};
  return { ...list, act };
}

// navigate goes to a URL without reloading the page.
export function navigate(href) {
  const below = href.startsWith("/acts/") ? (currentRoute().act ? history.state?.below : location.pathname + location.hash) : undefined;
  if (new URL(href, location).href !== location.href) history.pushState({ below }, "", href);
  notifyNavigation(false);
}

// leaveAct returns to the list behind the act, or to the newest acts if the user came by a link.
export function leaveAct() {
  if (!currentRoute().act) return;
  if (history.state?.below !== undefined) {
    history.back();
    return;
  }
  history.pushState({}, "", "/");
  notifyNavigation(true);
}

// onNavigate registers a callback for each navigation. Its argument is true when returning to an
// earlier URL.
export function onNavigate(f) {
  notifyNavigation = f;
  history.scrollRestoration = "manual";
  addEventListener("popstate", () => f(true));
  document.addEventListener("click", (e) => {
    const a = e.target.closest?.("a[href]");
    if (!a || e.defaultPrevented || e.button !== 0 || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
    const href = a.getAttribute("href");
    if (href !== "/" && !/^\/(#\/|acts\/)/.test(href)) return;
    e.preventDefault();
    navigate(href);
  });
}
