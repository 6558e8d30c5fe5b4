// The dialog for sharing a photo from a file, drag and drop, the clipboard or the camera. The draft
// is kept until it is shared or discarded.
import { me, requireSignIn } from "./account.js";
import * as api from "./api.js";
import { displayName, loadCategories, names, resolveCategory } from "./categories.js";
import { draft } from "./draft.js";
import { read } from "./picture.js";
import { formatTimestamp } from "./time.js";
import { $, choose, open, showToast } from "./ui.js";

let pendingRead = null; // promise for the most recently chosen photo, until it has been read
let sending = false;
let notifySent = () => {};

export function onSent(f) { notifySent = f; }

// openPost opens the dialog with the current draft.
export function openPost(category) {
  fillCategories(draft.category || category);
  $("caption").value = draft.caption;
  drawPhoto();
  draft.open = "yes";
  addEventListener("beforeunload", warnBeforeUnload);
  open($("post"));
}

export const resume = () => { if (draft.open) openPost(); };

function fillCategories(chosen) {
  const isNew = chosen && !names().includes(chosen);
  $("category").replaceChildren(...names().map((c) => new Option(displayName(c), c, false, c === chosen)), new Option("New category…", "", false, isNew));
  $("category-new").value = isNew ? chosen : "";
  drawCategory();
}

function drawCategory() {
  $("category").hidden = names().length === 0;
  $("category-new").hidden = $("category").value !== "";
  $("category-label").htmlFor = $("category").hidden ? "category-new" : "category";
}

function drawPhoto() {
  const focused = $("drop").contains(document.activeElement);
  $("preview").hidden = $("another").hidden = !draft.photo || pendingRead !== null;
  $("reading").hidden = pendingRead === null;
  $("choose").hidden = draft.photo !== "" || pendingRead !== null;
  if (draft.photo) $("preview").src = draft.photo;
  else $("preview").removeAttribute("src");
  if (focused) $(pendingRead ? "drop" : draft.photo ? "another" : "file").focus();
}

// loadPhoto reads a photo and replaces the previous one. If another is chosen in the meantime, the
// later one wins.
export async function loadPhoto(file) {
  $("post-error").textContent = "";
  draft.photo = "";
  const thisRead = pendingRead = read(file);
  drawPhoto();
  let photo = "";
  let error = "";
  try { photo = await thisRead; } catch (e) { error = e.message; }
  if (thisRead !== pendingRead) return;
  pendingRead = null;
  draft.photo = photo;
  showError(error, "drop");
  drawPhoto();
}

/**
 * Shows an error below the part of the form that it is about.
 * @param {string} text
 * @param {"drop" | "sending"} below the ID of that part
 */
function showError(text, below) {
  $(below).after($("post-error"));
  $("post-error").textContent = text;
}

function clear() {
  pendingRead = null;
  draft.photo = draft.caption = draft.category = "";
  $("caption").value = $("file").value = $("camera").value = "";
  drawPhoto();
}

for (const id of ["file", "camera"]) {
  $(id).addEventListener("change", (e) => {
    const [file] = e.target.files;
    if (file) loadPhoto(file);
    e.target.value = ""; // allow choosing the same file again
  });
}
$("another").addEventListener("click", () => { draft.photo = ""; drawPhoto(); });
$("category").addEventListener("change", () => { drawCategory(); if (!$("category").value) $("category-new").focus(); });
$("post-form").addEventListener("input", () => {
  draft.caption = $("caption").value;
  draft.category = $("category").value || $("category-new").value.trim();
});

// With an unsent draft, the browser confirms leaving the page, and leave confirms closing the
// dialog.
const warnBeforeUnload = (e) => { if (sending || pendingRead || draft.photo || draft.caption.trim()) e.preventDefault(); };

async function leave() {
  if (!sending && (pendingRead || draft.photo || draft.caption.trim())) {
    const choice = await choose("Leave without sharing?", "You can save your photo and caption as a draft until you close this tab.", { no: "Keep editing", other: "Save draft", yes: "Discard" });
    if (choice === "no") return;
    if (choice === "yes") clear();
  }
  close();
}

// The dialog fires its close event only with the next frame. A reload before that would reopen it.
function close() {
  draft.open = "";
  $("post").close();
}

$("post").addEventListener("close", () => {
  if ($("post").open) return;
  draft.open = "";
  if (!sending) removeEventListener("beforeunload", warnBeforeUnload);
});
$("post").addEventListener("cancel", (e) => { if (e.target === $("post") && e.cancelable) { e.preventDefault(); leave(); } });
addEventListener("popstate", close); // Back leaves the form too, and keeps the draft
for (const b of $("post").querySelectorAll("[data-leave]")) b.addEventListener("click", leave);

// Dropping a photo anywhere opens the dialog. Otherwise the browser would navigate to the file.
const hasFiles = (e) => e.dataTransfer?.types.includes("Files");
for (const kind of ["dragenter", "dragover"]) document.addEventListener(kind, (e) => { if (hasFiles(e)) { e.preventDefault(); $("drop").classList.add("over"); } });
document.addEventListener("dragleave", (e) => { if (!e.relatedTarget) $("drop").classList.remove("over"); });
document.addEventListener("drop", (e) => {
  if (!hasFiles(e)) return;
  e.preventDefault();
  $("drop").classList.remove("over");
  acceptFile(e.dataTransfer.files[0]);
});
document.addEventListener("paste", (e) => {
  const [file] = e.clipboardData?.files ?? [];
  if (!file) return;
  e.preventDefault();
  acceptFile(file);
});

function acceptFile(file) {
  if (!file || sending) return;
  if (!$("post").open) $("post-open").click();
  loadPhoto(file);
}

function setBusy(busy) {
  sending = busy;
  $("sending").hidden = !busy;
  $("post-send").disabled = busy;
  $("post-form").setAttribute("aria-busy", busy);
}

function progress(fraction) {
  const percent = Math.round(fraction * 100);
  $("progress").value = percent;
  $("progress-label").textContent = percent < 100 ? `Uploading, ${percent}%` : "Finishing up…";
}

// An act's ID is the time in milliseconds. If it is taken, uploadAct tries the following ones.
async function uploadAct(act) {
  for (let n = 0; ; n++) {
    try {
      await api.addAct(act, progress);
      return act;
    } catch (e) {
      if (!api.isActIdTaken(e) || n === 20) throw e;
      act = { ...act, actId: act.actId + 1 };
    }
  }
}

// findMissingInput focuses the first missing input and returns a message for it, or "".
function findMissingInput(category) {
  if (!draft.photo) {
    $("file").focus();
    return "Choose a photo first.";
  }
  if (!category) {
    $("category-new").focus();
    return "Enter a name for the new category.";
  }
  return "";
}

$("post-form").addEventListener("submit", async (e) => {
  e.preventDefault();
  if (sending) return;
  while (pendingRead) await pendingRead.catch(() => {});
  const category = $("category").value || resolveCategory($("category-new").value.trim());
  const problem = findMissingInput(category);
  if (problem) {
    if (draft.photo) showError(problem, "sending");
    else showError($("post-error").textContent || problem, "drop");
    return;
  }
  $("post-error").textContent = "";
  requireSignIn("You need an account to share. Your username will appear next to your photo.", () => send(category));
});

/**
 * Creates a category and returns its name. Another user may just have created it, even in another case.
 * @param {string} name
 * @returns {Promise<string>}
 */
async function createCategory(name) {
  try {
    await api.addCategory(name);
    return name;
  } catch (e) {
    if (!api.isAlreadyExists(e)) throw e;
    await loadCategories();
    return resolveCategory(name);
  }
}

async function send(category) {
  setBusy(true);
  progress(0);
  const now = new Date();
  try {
    if (!names().includes(category)) category = await createCategory(category);
    const act = await uploadAct({ actId: now.getTime(), username: me.name, timestamp: formatTimestamp(now), caption: draft.caption.trim(), categoryName: category, imgB64: draft.photo.slice(draft.photo.indexOf(",") + 1) });
    setBusy(false);
    clear();
    close();
    showToast("Shared. Thank you!");
    notifySent(act);
  } catch (err) {
    if (err.status === 401) throw err; // requireSignIn asks the user to sign in again
    showError(`Couldn’t share your photo. ${err.message} Your photo and caption are still here.`, "sending");
    if (!$("post").open) showToast($("post-error").textContent);
  } finally {
    setBusy(false);
  }
}
