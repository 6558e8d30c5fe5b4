// Who one is to the service: the browser keeps the session, and gives it to no script.
import * as api from "./api.js";
import { sha1 } from "./sha1.js";
import { $, confirm, open, say } from "./ui.js";
import { toPerson } from "./address.js";

export const me = { name: "", accounts: false }; // accounts: only owners may change what is theirs

let changed = () => {};
let then = null; // what one wanted to do before one had a name

// The name that was used here last is no proof, but it saves typing it.
const last = {
  get name() { try { return localStorage.getItem("acts.user") ?? ""; } catch { return ""; } },
  set name(v) { try { localStorage.setItem("acts.user", v); } catch { /* it is typed, then */ } },
};
let isNew = last.name === ""; // who comes has no name yet

const whyAccount = "Your username appears next to the photos you share.";
const minPassword = 8; // characters; only the page can check this, because the API gets a hash

export function onAccount(f) { changed = f; }

let asked; // the question who one is; none while nobody could tell

// learn asks the service who one is, unless that is known.
export const learn = () => asked ??= api.session().then((s) => { me.name = s.username ?? ""; me.accounts = s.accounts; }, () => { asked = undefined; }).then(() => { draw(); changed(); });

function draw() {
  const sign = isNew ? "Sign up" : "Sign in";
  $("account-open").textContent = me.name || "Sign in";
  if (me.name && document.activeElement === $("account-new")) $("account-open").focus();
  $("account-new").hidden = me.name !== "";
  $("account-open").setAttribute("aria-label", me.name ? `Account: ${me.name}` : "Sign in");
  $("account-title").textContent = me.name ? "Account" : sign;
  $("signing").hidden = me.name !== "";
  $("signed").hidden = me.name === "";
  $("me").textContent = me.name;
  $("account-acts").href = toPerson(me.name);
  $("account-send").textContent = sign;
  $("account-switch").textContent = isNew ? "I already have an account" : "Create an account";
  $("password").autocomplete = isNew ? "new-password" : "current-password";
}

function openAccount(why) {
  $("account-why").textContent = why;
  $("account-error").textContent = $("signed-error").textContent = "";
  $("username").value ||= last.name;
  draw();
  open($("account"));
}

// needName does something in one's name; who has none yet, or whose session has ended, gives
// it first. Whether it was done is what it returns.
export async function needName(why, action) {
  await learn();
  if (me.name) {
    try {
      return await action();
    } catch (e) {
      if (e.status !== 401) throw e;
      me.name = "";
    }
  }
  then = action;
  openAccount(why);
}

async function iAm(name) {
  me.name = name;
  if (name) last.name = name;
  isNew = false;
  $("password").value = "";
  const action = then;
  then = null;
  $("account").close();
  draw();
  if (action) await needName("Please sign in again.", action);
  changed(true);
}

function explain(e, name) {
  if (api.nameTaken(e)) return `The name ${name} is taken. If it’s yours, sign in instead.`;
  if (e.status === 403) return "Incorrect username or password.";
  if (e.status === 429) return `Too many attempts. Please wait ${e.after > 90 ? `${Math.ceil(e.after / 60)} minutes` : "a minute"}.`;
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
  if (isNew && [...password].length < minPassword) {
    $("account-error").textContent = `Choose a password with at least ${minPassword} characters.`;
    $("password").focus();
    return;
  }
  $("account-send").disabled = true;
  try {
    // A sign-up whose answer was lost has made the user, but no session here.
    if (!isNew || await api.addUser(name, sha1(password)) === null) await api.signIn(name, sha1(password));
    say(isNew ? `Welcome, ${name}.` : `Welcome back, ${name}.`);
    $("account-send").disabled = false;
    await iAm(name);
  } catch (err) {
    $("account-error").textContent = explain(err, name);
  } finally {
    $("account-send").disabled = false;
  }
});

$("account").addEventListener("close", () => { if (!$("account").open) then = null; });
$("account-switch").addEventListener("click", () => { isNew = !isNew; $("account-error").textContent = ""; draw(); $("username").focus(); });
$("account-open").addEventListener("click", () => { isNew = false; openAccount(whyAccount); });
$("account-new").addEventListener("click", () => { isNew = true; openAccount(whyAccount); });
$("account-acts").addEventListener("click", () => $("account").close());
$("account-forget").addEventListener("click", () => signOut("You’ve been signed out."));

async function signOut(text) {
  try {
    await api.signOut();
    await iAm("");
    say(text);
  } catch (err) {
    $("signed-error").textContent = err.message;
  }
}

$("account-remove").addEventListener("click", async () => {
  if (!await confirm("Delete your account?", "You won’t be able to sign in again. Your photos will stay online unless you delete them first.", "Delete account")) return;
  try {
    await api.removeUser(me.name);
  } catch (err) {
    if (!api.isGone(err)) {
      $("signed-error").textContent = err.message;
      return;
    }
  }
  await signOut("Your account has been deleted.");
});

draw();
