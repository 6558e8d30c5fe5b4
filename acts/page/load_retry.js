// @ts-check
// Reloads the page if a script or style sheet fails to load. Chromium aborts its requests whenever a
// network interface changes, and during a rolling update the files may come from two versions.
// This is not a module, because it must run before the other files are loaded. It is not inline,
// because the Content-Security-Policy forbids that.
{
  const maxReloads = 3;
  const reloadDelay = 1000; // ms
  const reloadsKey = "acts.reloads";
  let failed = false;

  /**
   * Reports whether an error means that a file is missing, or that one of our scripts could not run.
   * @param {Event} e
   * @returns {boolean}
   */
  const isLoadFailure = (e) => {
    if (e instanceof ErrorEvent) return e.filename.startsWith(`${location.origin}/assets/`);
    return e.target instanceof Element && e.target.matches('script[src^="/assets/"], link[href="/assets/style.css"]');
  };

  /**
   * Records this load, and returns how many loads in a row have failed.
   * @returns {number}
   */
  const countFailures = () => {
    try {
      const n = failed ? Number(sessionStorage.getItem(reloadsKey)) + 1 : 0;
      sessionStorage.setItem(reloadsKey, String(n));
      return n;
    } catch {
      return Infinity; // without storage, the page would reload for ever
    }
  };

  addEventListener("error", (e) => { failed ||= isLoadFailure(e); }, { capture: true });

  addEventListener("load", () => {
    const failures = countFailures();
    if (!failed) return;

    if (failures <= maxReloads) setTimeout(() => location.reload(), reloadDelay);
    else document.getElementById("load-failed")?.removeAttribute("hidden");
  });
}
