// Sharing a photo from a file, a drop, the clipboard or the camera. What was written stays
// until it is shared, or thrown away.
import { needName, me } from "./account.js";
import * as api from "./api.js";
import { meant, names, shownAs } from "./categories.js";
import { draft } from "./draft.js";
import { read } from "./picture.js";
import { stamp } from "./time.js";
import { $, choose, open, say } from "./ui.js";

let coming = null; // the promise of the photo that was chosen last, until it has been read
let sending = false;
let sent = () => {};

export function onSent(f) { sent = f; }

// openPost goes on with what was begun.
export function openPost(category) {
  fillCategories(draft.category || category);
  $("caption").value = draft.caption;
  drawPhoto();
  draft.open = "yes";
  addEventListener("beforeunload", hold);
  open($("post"));
}

export const resume = () => { if (draft.open) openPost(); };

function fillCategories(chosen) {
  const isNew = chosen && !names().includes(chosen);
  $("category").replaceChildren(...names().map((c) => new Option(shownAs(c), c, false, c === chosen)), new Option("New category…", "", false, isNew));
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
  $("preview").hidden = $("another").hidden = !draft.photo || coming !== null;
  $("reading").hidden = coming === null;
  $("choose").hidden = draft.photo !== "" || coming !== null;
  if (draft.photo) $("preview").src = draft.photo;
  else $("preview").removeAttribute("src");
  if (focused) $(coming ? "drop" : draft.photo ? "another" : "file").focus();
}

// take reads a photo; the one before is gone, and one that comes meanwhile wins.
export async function take(file) {
  $("post-error").textContent = "";
  draft.photo = "";
  const mine = coming = read(file);
  drawPhoto();
  let photo = "";
  let error = "";
  try { photo = await mine; } catch (e) { error = e.message; }
  if (mine !== coming) return;
  coming = null;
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
  coming = null;
  draft.photo = draft.caption = draft.category = "";
  $("caption").value = $("file").value = $("camera").value = "";
  drawPhoto();
}

for (const id of ["file", "camera"]) {
  $(id).addEventListener("change", (e) => {
    const [file] = e.target.files;
    if (file) take(file);
    e.target.value = ""; // the same one may be chosen again
  });
}
$("another").addEventListener("click", () => { draft.photo = ""; drawPhoto(); });
$("category").addEventListener("change", () => { drawCategory(); if (!$("category").value) $("category-new").focus(); });
$("post-form").addEventListener("input", () => {
  draft.caption = $("caption").value;
  draft.category = $("category").value || $("category-new").value.trim();
});

// Leaving. The browser asks where the page goes; what waits here is asked for by this page.
const hold = (e) => { if (sending || coming || draft.photo || draft.caption.trim()) e.preventDefault(); };

async function leave() {
  if (!sending && (coming || draft.photo || draft.caption.trim())) {
    const answer = await choose("Leave without sharing?", "You can save your photo and caption as a draft until you close this tab.", { no: "Keep editing", other: "Save draft", yes: "Discard" });
    if (answer === "no") return;
    if (answer === "yes") clear();
  }
  close();
}

// The dialog tells of its end only with the next frame. A reload before that would open it again.
function close() {
  draft.open = "";
  $("post").close();
}

$("post").addEventListener("close", () => {
  if ($("post").open) return;
  draft.open = "";
  if (!sending) removeEventListener("beforeunload", hold);
});
$("post").addEventListener("cancel", (e) => { if (e.target === $("post") && e.cancelable) { e.preventDefault(); leave(); } });
addEventListener("popstate", close); // Back leaves the form too, and keeps the draft
for (const b of $("post").querySelectorAll("[data-leave]")) b.addEventListener("click", leave);

// Dropped anywhere a picture opens the dialog: beside it the browser would leave the page
// for the file.
const files = (e) => e.dataTransfer?.types.includes("Files");
for (const kind of ["dragenter", "dragover"]) document.addEventListener(kind, (e) => { if (files(e)) { e.preventDefault(); $("drop").classList.add("over"); } });
document.addEventListener("dragleave", (e) => { if (!e.relatedTarget) $("drop").classList.remove("over"); });
document.addEventListener("drop", (e) => {
  if (!files(e)) return;
  e.preventDefault();
  $("drop").classList.remove("over");
  bring(e.dataTransfer.files[0]);
});
document.addEventListener("paste", (e) => {
  const [file] = e.clipboardData?.files ?? [];
  if (!file) return;
  e.preventDefault();
  bring(file);
});

function bring(file) {
  if (!file || sending) return;
  if (!$("post").open) $("post-open").click();
  take(file);
}

function busy(is) {
  sending = is;
  $("sending").hidden = !is;
  $("post-send").disabled = is;
  $("post-form").setAttribute("aria-busy", is);
}

function progress(share) {
  const percent = Math.round(share * 100);
  $("progress").value = percent;
  $("progress-label").textContent = percent < 100 ? `Uploading, ${percent}%` : "Finishing up…";
}

// newest number first: a number is the time in ms, and if two share one the next is
// free soon.
async function store(act) {
  for (let n = 0; ; n++) {
    try {
      await api.addAct(act, progress);
      return act;
    } catch (e) {
      if (!api.isTaken(e) || n === 20) throw e;
      act = { ...act, actId: act.actId + 1 };
    }
  }
}

// missing names what is not there yet, and leads to it.
function missing(category) {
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
  while (coming) await coming.catch(() => {});
  const category = $("category").value || meant($("category-new").value.trim());
  const lacks = missing(category);
  if (lacks) {
    if (draft.photo) showError(lacks, "sending");
    else showError($("post-error").textContent || lacks, "drop");
    return;
  }
  $("post-error").textContent = "";
  needName("You need an account to share. Your username will appear next to your photo.", () => send(category));
});

async function send(category) {
  busy(true);
  progress(0);
  const now = new Date();
  try {
    if (!names().includes(category)) await api.addCategory(category).catch((e) => { if (!api.isThere(e)) throw e; });
    const act = await store({ actId: now.getTime(), username: me.name, timestamp: stamp(now), caption: draft.caption.trim(), categoryName: category, imgB64: draft.photo.slice(draft.photo.indexOf(",") + 1) });
    busy(false);
    clear();
    close();
    say("Shared. Thank you!");
    sent(act);
  } catch (err) {
    if (err.status === 401) throw err; // asked for again
    showError(`Couldn’t share your photo. ${err.message} Your photo and caption are still here.`, "sending");
    if (!$("post").open) say($("post-error").textContent);
  } finally {
    busy(false);
  }
}
