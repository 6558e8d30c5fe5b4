// The signed-in user and the account dialog. The session is in a cookie that scripts cannot read.
import * as api from "./api.js";
import { sha1 } from "./sha1.js";
import { $, choose, confirm, open, showToast } from "./ui.js";
import { userURL } from "./address.js";

export const me = { name: "", accounts: false }; // accounts: only owners may change their data

let notifyChange = () => {};
let notifyPhotosRemoved = () => {};
let pendingAction = null; // the action to resume after signing in

// The last username that was used in this browser, to prefill the form.
const lastUser = {
  get name() { try { return localStorage.getItem("acts.user") ?? ""; } catch { return ""; } },
  set name(v) { try { localStorage.setItem("acts.user", v); } catch { /* the user will have to type it */ } },
};
let signingUp = lastUser.name === ""; // a first-time visitor has no account yet

const accountHint = "Your username appears next to the photos you share.";
const minPassword = 8; // characters; only the page can check this, because the API gets a hash

export function onAccountChange(f) { notifyChange = f; }
export function onPhotosRemoved(f) { notifyPhotosRemoved = f; }

let sessionPromise; // reset after a failure, so that the next call retries

// loadSession fetches the current session, unless it is already known.
export const loadSession = () => sessionPromise ??= api.session().then((s) => { me.name = s.username ?? ""; me.accounts = s.accounts; }, () => { sessionPromise = undefined; }).then(() => { draw(); notifyChange(); });

function draw() {
  const signLabel = signingUp ? "Sign up" : "Sign in";
  $("account-open").textContent = me.name || "Sign in";
  if (me.name && document.activeElement === $("account-new")) $("account-open").focus();
  $("account-new").hidden = me.name !== "";
  $("account-open").setAttribute("aria-label", me.name ? `Account: ${me.name}` : "Sign in");
  $("account-title").textContent = me.name ? "Account" : signLabel;
  $("signing").hidden = me.name !== "";
  $("signed").hidden = me.name === "";
  $("me").textContent = me.name;
  $("account-acts").href = userURL(me.name);
  $("account-send").textContent = signLabel;
  $("account-switch").textContent = signingUp ? "I already have an account" : "Create an account";
  $("password").autocomplete = signingUp ? "new-password" : "current-password";
}

function openAccount(hint) {
  $("account-why").textContent = hint;
  $("account-error").textContent = $("signed-error").textContent = "";
  $("username").value ||= lastUser.name;
  draw();
  open($("account"));
}

// requireSignIn runs an action as the signed-in user and returns its result. If the user is not
// signed in or the session has expired, it opens the account dialog and runs the action afterwards.
export async function requireSignIn(hint, action) {
  await loadSession();
  if (me.name) {
    try {
      return await action();
    } catch (e) {
      if (e.status !== 401) throw e;
      me.name = "";
    }
  }
  pendingAction = action;
  openAccount(hint);
}

async function setUser(name) {
  me.name = name;
  if (name) lastUser.name = name;
  signingUp = false;
  $("password").value = "";
  const action = pendingAction;
  pendingAction = null;
  $("account").close();
  draw();
  if (action) await requireSignIn("Please sign in again.", action);
  notifyChange(true);
}

function errorText(e, name) {
  // Signing in needs the existing spelling, which may differ from the typed one.
  if (api.isUsernameTaken(e)) return `The name ${api.similarName(e) ?? name} is taken. If it’s yours, sign in instead.`;
  if (e.status === 403 && !signingUp) return "Incorrect username or password.";
  if (e.status === 429 && !signingUp) return `Too many attempts. Please wait ${e.retryAfter > 90 ? `${Math.ceil(e.retryAfter / 60)} minutes` : "a minute"}.`;
  return e.message;
}

$("account-form").addEventListener("submit", async (e) => {
  e.preventDefault();
  const name = $("username").value.trim();
  const password = $("password").value;
  $("account-error").textContent = "";
  if (!name || !password) {
    $("account-error").textContent = name ? "Enter a password." : "Enter a username.";
    $(name ? "password" : "username").focus();
    return;
  }
  if (signingUp && [...password].length < minPassword) {
    $("account-error").textContent = `Choose a password with at least ${minPassword} characters.`;
    $("password").focus();
    return;
  }
  $("account-send").disabled = true;
  try {
    // If the response to a sign-up was lost, the user exists but this browser has no session.
    if (!signingUp || await api.addUser(name, sha1(password)) === null) await api.signIn(name, sha1(password));
    showToast(signingUp ? `Welcome, ${name}.` : `Welcome back, ${name}.`);
    $("account-send").disabled = false;
    await setUser(name);
  } catch (err) {
    $("account-error").textContent = errorText(err, name);
  } finally {
    $("account-send").disabled = false;
  }
});

$("account").addEventListener("close", () => { if (!$("account").open) pendingAction = null; });
$("account-switch").addEventListener("click", () => { signingUp = !signingUp; $("account-error").textContent = ""; draw(); $("username").focus(); });
$("account-open").addEventListener("click", () => { signingUp = false; openAccount(accountHint); });
$("account-new").addEventListener("click", () => { signingUp = true; openAccount(accountHint); });
$("account-acts").addEventListener("click", () => $("account").close());
$("account-sign-out").addEventListener("click", () => signOut("You’ve been signed out."));

async function signOut(text) {
  try {
    await api.signOut();
    await setUser("");
    showToast(text);
  } catch (err) {
    $("signed-error").textContent = err.message;
  }
}

$("password-open").addEventListener("click", () => {
  $("password-user").value = me.name; // for password managers
  $("password-error").textContent = "";
  open($("password-change"));
});
$("password-change").addEventListener("close", () => { if (!$("password-change").open) $("password-form").reset(); });

/**
 * Returns the ID of the first wrong field of the password form and a message, if there is one.
 * @returns {[string, string] | undefined}
 */
function findPasswordProblem() {
  const password = $("password-new").value;
  if (!$("password-current").value) return ["password-current", "Enter your current password."];
  if ([...password].length < minPassword) return ["password-new", `Choose a password with at least ${minPassword} characters.`];
  if ($("password-repeat").value !== password) return ["password-repeat", "The two new passwords differ."];
}

$("password-form").addEventListener("submit", async (e) => {
  e.preventDefault();
  const [field, problem] = findPasswordProblem() ?? [];
  $("password-error").textContent = problem ?? "";
  if (field) {
    $(field).focus();
    return;
  }

  $("password-send").disabled = true;
  try {
    await api.changePassword(me.name, sha1($("password-current").value), sha1($("password-new").value));
    $("password-change").close();
    $("account").close();
    showToast("Your password has been changed.");
  } catch (err) {
    showPasswordError(err);
  } finally {
    $("password-send").disabled = false;
  }
});

/** @param {Error & {status?: number}} err */
function showPasswordError(err) {
  if (err.status === 401) {
    $("password-change").close();
    me.name = "";
    signingUp = false;
    openAccount("You’ve been signed out. Please sign in again.");
    return;
  }
  $("password-error").textContent = err.status === 429 ? "Too many attempts. Please wait a few minutes." : err.message;
  $("password-current").focus();
}

const hasPhotos = async () => (await api.feed({ user: me.name }, undefined, 1)).acts.length > 0;

/**
 * Asks whether to delete the account, and what should become of its photos.
 * @returns {Promise<"cancel" | "account" | "everything">}
 */
async function chooseWhatToDelete() {
  const title = "Delete your account?";
  const warning = "You won’t be able to sign in again.";
  if (!await hasPhotos()) return await confirm(title, warning, "Delete account") ? "account" : "cancel";

  const labels = { no: "Cancel", other: "Delete account only", yes: "Delete account and photos" };
  const choice = await choose(title, `${warning} Photos that you leave stay online under your name, and you can’t delete them later.`, labels);
  return { no: "cancel", other: "account", yes: "everything" }[choice];
}

// removeEverything deletes the account and its photos. A separate users service cannot delete
// photos, so then they are deleted one by one first.
async function removeEverything() {
  try {
    return await api.removeUserAndActs(me.name);
  } catch (err) {
    if (err.status !== 501) throw err;
  }

  let before;
  do {
    const page = await api.feed({ user: me.name }, before, 100);
    for (const a of page.acts) await api.removeAct(a.actId).catch(ignoreNotFound);
    before = page.next;
  } while (before);
  await api.removeUser(me.name);
}

/** @param {Error} err */
function ignoreNotFound(err) { if (!api.isNotFound(err)) throw err; }

$("account-remove").addEventListener("click", async () => {
  try {
    const choice = await chooseWhatToDelete();
    if (choice === "cancel") return;

    if (choice === "account") {
      await api.removeUser(me.name).catch(ignoreNotFound);
      await signOut("Your account has been deleted.");
      return;
    }

    await removeEverything().catch(ignoreNotFound);
    const photosRemain = await hasPhotos(); // an older container ignores ?acts=delete
    await signOut(photosRemain ? "Your account has been deleted, but not its photos. Please ask this site’s operator." : "Your account and photos have been deleted.");
    notifyPhotosRemoved();
  } catch (err) {
    $("signed-error").textContent = err.message;
  }
});

draw();
