// One act, whole: its photo, its words, and what may be done with it.
import { me, needName } from "./account.js";
import { find, know, link, remove, voteButton, words } from "./acts.js";
import { leaveAct, toCategory, toPerson } from "./address.js";
import * as api from "./api.js";
import { shownAs } from "./categories.js";
import { patient } from "./feed.js";
import { when } from "./time.js";
import { $, make, open, say } from "./ui.js";

const wide = 2048; // pixels, of the largest thumbnail that the service makes

let shown = ""; // number of the act
let removed = () => {};

export function onRemoved(f) { removed = f; }

// look shows the act with a number, none for "".
export async function look(id) {
  shown = id;
  if (!id) {
    if (!$("photo").open) return;
    $("photo").close();
    if (document.activeElement === document.body || !document.activeElement.checkVisibility()) $("feed").focus({ preventScroll: true }); // its place in the list is gone
    return;
  }
  let a = find(id);
  if (!a) {
    try {
      a = know(await api.act(id));
    } catch (e) {
      if (shown === id) missing(e);
      return;
    }
  }
  if (shown === id) draw(a);
}

// frame has the shape of a picture, or that of most.
function frame(img) {
  $("photo").style.setProperty("--shape", img?.naturalWidth ? img.naturalWidth / img.naturalHeight : 4 / 3);
}

function missing(e) {
  const gone = e instanceof api.Refused;
  $("photo-by").textContent = gone ? "Photo not found" : "Couldn’t load the photo";
  $("photo-meta").textContent = gone ? "It may have been deleted, or the link may be wrong." : e.message;
  $("photo-image").removeAttribute("src");
  for (const part of ["photo-words", "edit-form"]) $(part).hidden = true;
  $("photo-does").replaceChildren(make("a", { class: "button primary", href: "/" }, "See the newest photos"));
  open($("photo"));
}

export function draw(a = find(shown)) {
  if (!a || a.actId !== shown) return;
  const t = when(a.timestamp);
  const src = api.image(a.actId, wide);
  if ($("photo-image").getAttribute("src") !== src) {
    const small = document.querySelector(`[data-act="${a.actId}"] img`);
    frame(small);
    $("photo-image").parentElement.style.backgroundImage = small?.naturalWidth ? `url("${small.currentSrc}")` : ""; // until the large one has come
    $("photo-image").removeAttribute("src"); // or the one before would stay as long
    $("photo-image").src = src;
  }
  $("photo-image").alt = words(a);
  $("photo-by").replaceChildren(make("a", { href: toPerson(a.username), dir: "auto" }, a.username));
  $("photo-meta").replaceChildren(make("time", { datetime: t.iso, title: t.exact }, t.words), " in ", make("a", { href: toCategory(a.categoryName), dir: "auto" }, shownAs(a.categoryName)));
  $("photo-caption").dataset.caption = a.actId;
  $("photo-caption").textContent = a.caption;
  const own = me.name !== "" && a.username === me.name;
  $("photo-does").replaceChildren(voteButton(a),
    make("button", { type: "button", class: "quiet", onclick: () => link(a) }, "Share link"),
    ...(own ? [make("button", { type: "button", class: "plain edit", onclick: () => edit(a) }, "Edit"), make("button", { type: "button", class: "plain remove", onclick: () => drop(a) }, "Delete")] : []));
  $("edit-form").hidden = true;
  $("photo-words").hidden = $("photo-does").hidden = false;
  document.title = `${words(a)} · SelfieLessActs`;
  open($("photo"));
  fold(true);
}

// fold shows the first lines of long words.
function fold(is) {
  const p = $("photo-caption");
  p.classList.toggle("folded", is);
  $("photo-unfold").hidden = !is || p.scrollHeight <= p.clientHeight + 1;
}

$("photo-unfold").addEventListener("click", () => { fold(false); $("photo-caption").tabIndex = -1; $("photo-caption").focus(); });

function edit(a) {
  $("edit-caption").value = a.caption;
  $("edit-error").textContent = "";
  $("edit-form").hidden = false;
  $("photo-words").hidden = $("photo-does").hidden = true;
  $("edit-caption").focus();
}

function edited() {
  draw();
  $("photo-does").querySelector(".edit")?.focus();
}

$("edit-cancel").addEventListener("click", edited);
$("edit-form").addEventListener("submit", (e) => {
  e.preventDefault();
  const actId = shown;
  const caption = $("edit-caption").value.trim();
  needName("Please sign in again.", async () => {
    try {
      await api.editCaption(actId, caption);
      know({ actId, caption });
      if (shown === actId) edited();
      say("Saved.");
    } catch (err) {
      if (err.status === 401) throw err;
      $("edit-error").textContent = `Couldn’t save your changes. ${err.message}`;
    }
  });
});

async function drop(a) {
  if (!await remove(a)) return;
  removed(a);
  leaveAct();
  say("Photo deleted.");
}

$("photo-image").addEventListener("load", () => { frame($("photo-image")); $("photo-image").parentElement.style.backgroundImage = ""; });
patient($("photo-image"), () => { $("photo-image").alt = "Photo unavailable"; });
$("photo").addEventListener("close", () => { if (shown && !$("photo").open) leaveAct(); });
