// @ts-check
// Reloads the page if a script or style sheet fails to load. Chromium aborts its requests whenever a
// network interface changes, as it does when a container starts on the same machine.
// This is not a module, because it must run before the other files are loaded.
{
  const MAX_RELOADS = 3;
  const RELOAD_DELAY_MS = 1000;
  const RELOADS_KEY = 'orch-reloads';
  let failed = false;

  addEventListener('error', ({ target }) => {
    failed ||= target instanceof Element && target.matches('script, link[rel=stylesheet]');
  }, { capture: true });

  addEventListener('load', () => {
    const reloads = failed ? Number(sessionStorage.getItem(RELOADS_KEY)) + 1 : 0;
    sessionStorage.setItem(RELOADS_KEY, String(reloads));
    if (reloads > MAX_RELOADS) document.body.prepend("The dashboard failed to load. Check that 'orchctl ui' is running, and reload the page.");
    else if (failed) setTimeout(() => location.reload(), RELOAD_DELAY_MS);
  });
}
