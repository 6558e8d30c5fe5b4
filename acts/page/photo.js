// The dialog that shows one act in full, with its photo, caption and actions.
import { me, requireSignIn } from "./account.js";
import { altText, cacheAct, cachedAct, deleteAct, shareLink, voteButton } from "./acts.js";
import { categoryURL, leaveAct, userURL } from "./address.js";
import * as api from "./api.js";
import { displayName } from "./categories.js";
import { retryImage } from "./feed.js";
import { describeTime } from "./time.js";
import { $, createElement, open, showToast } from "./ui.js";

const maxWidth = 2048; // pixels; the largest thumbnail that the service makes

let shownId = "";
let notifyRemoved = () => {};

export function onRemoved(f) { notifyRemoved = f; }

// showAct shows the act with the given ID, or closes the dialog if id is "".
export async function showAct(id) {
  shownId = id;
  if (!id) {
    if (!$("photo").open) return;
    $("photo").close();
    if (document.activeElement === document.body || !document.activeElement.checkVisibility()) $("feed").focus({ preventScroll: true }); // the card that had the focus is gone
    return;
  }
  let a = cachedAct(id);
  if (!a) {
    try {
      a = cacheAct(await api.act(id));
    } catch (e) {
      if (shownId === id) showLoadError(e);
      return;
    }
  }
  if (shownId === id) draw(a);
}

// setAspectRatio gives the dialog the aspect ratio of an image, or 4:3 by default.
function setAspectRatio(img) {
  $("photo").style.setProperty("--shape", img?.naturalWidth ? img.naturalWidth / img.naturalHeight : 4 / 3);
}

function showLoadError(e) {
  const gone = e instanceof api.RequestError;
  $("photo-by").textContent = gone ? "Photo not found" : "Couldn’t load the photo";
  $("photo-meta").textContent = gone ? "It may have been deleted, or the link may be wrong." : e.message;
  $("photo-image").removeAttribute("src");
  for (const part of ["photo-text", "edit-form"]) $(part).hidden = true;
  $("photo-actions").replaceChildren(createElement("a", { class: "button primary", href: "/" }, "See the newest photos"));
  open($("photo"));
}

export function draw(a = cachedAct(shownId)) {
  if (!a || a.actId !== shownId) return;
  const t = describeTime(a.timestamp);
  const src = api.image(a.actId, maxWidth);
  if ($("photo-image").getAttribute("src") !== src) {
    const small = document.querySelector(`[data-act="${a.actId}"] img`);
    setAspectRatio(small);
    $("photo-image").parentElement.style.backgroundImage = small?.naturalWidth ? `url("${small.currentSrc}")` : ""; // placeholder until the large image has loaded
    $("photo-image").removeAttribute("src"); // otherwise the previous image would stay until then
    $("photo-image").src = src;
  }
  $("photo-image").alt = altText(a);
  $("photo-by").replaceChildren(createElement("a", { href: userURL(a.username), dir: "auto" }, a.username));
  $("photo-meta").replaceChildren(createElement("time", { datetime: t.iso, title: t.exact }, t.relative), " in ", createElement("a", { href: categoryURL(a.categoryName), dir: "auto" }, displayName(a.categoryName)));
  $("photo-caption").dataset.caption = a.actId;
  $("photo-caption").textContent = a.caption;
  const own = me.name !== "" && a.username === me.name;
  $("photo-actions").replaceChildren(voteButton(a),
    createElement("button", { type: "button", class: "quiet", onclick: () => shareLink(a) }, "Share link"),
    ...(own ? [createElement("button", { type: "button", class: "plain edit", onclick: () => edit(a) }, "Edit"), createElement("button", { type: "button", class: "plain remove", onclick: () => confirmDelete(a) }, "Delete")] : []));
  $("edit-form").hidden = true;
  $("photo-text").hidden = $("photo-actions").hidden = false;
  document.title = `${altText(a)} · SelfieLessActs`;
  open($("photo"));
  collapseCaption(true);
}

// collapseCaption limits a long caption to its first lines.
function collapseCaption(collapsed) {
  const p = $("photo-caption");
  p.classList.toggle("folded", collapsed);
  $("photo-unfold").hidden = !collapsed || p.scrollHeight <= p.clientHeight + 1;
}

$("photo-unfold").addEventListener("click", () => { collapseCaption(false); $("photo-caption").tabIndex = -1; $("photo-caption").focus(); });

function edit(a) {
  $("edit-caption").value = a.caption;
  $("edit-error").textContent = "";
  $("edit-form").hidden = false;
  $("photo-text").hidden = $("photo-actions").hidden = true;
  $("edit-caption").focus();
}

function finishEditing() {
  draw();
  $("photo-actions").querySelector(".edit")?.focus();
}

$("edit-cancel").addEventListener("click", finishEditing);
$("edit-form").addEventListener("submit", (e) => {
  e.preventDefault();
  const actId = shownId;
  const caption = $("edit-caption").value.trim();
  requireSignIn("Please sign in again.", async () => {
    try {
      await api.editCaption(actId, caption);
      cacheAct({ actId, caption });
      if (shownId === actId) finishEditing();
      showToast("Saved.");
    } catch (err) {
      if (err.status === 401) throw err;
      $("edit-error").textContent = `Couldn’t save your changes. ${err.message}`;
    }
  });
});

async function confirmDelete(a) {
  if (!await deleteAct(a)) return;
  notifyRemoved(a);
  leaveAct();
  showToast("Photo deleted.");
}

$("photo-image").addEventListener("load", () => { setAspectRatio($("photo-image")); $("photo-image").parentElement.style.backgroundImage = ""; });
retryImage($("photo-image"), () => { $("photo-image").alt = "Photo unavailable"; });
$("photo").addEventListener("close", () => { if (shownId && !$("photo").open) leaveAct(); });
