// Reading a file that somebody has chosen: a picture becomes a JPEG that is small enough to
// send, anything else an error that says what it is and what helps.
const longestSide = 1600; // pixels
const quality = 0.85;

const sentences = {
  empty: "This file is empty. If the photo is stored in the cloud, download it first and try again.",
  pdf: "This is a PDF, not a photo. Take a screenshot of the page and use that instead.",
  tiff: "This is a TIFF, which browsers can’t display. Save it as a JPEG and try again.",
  heic: "This is a HEIC photo, which this browser can’t open. Share it directly from your iPhone, or save it as a JPEG first.",
  video: "This is a video. Take a screenshot of the best moment and use that instead.",
  damaged: "This photo is damaged. If it still opens on your device, take a screenshot and use that instead.",
  other: "This file isn’t a supported photo. Choose a JPEG, PNG, GIF or WebP.",
  gone: "This file can’t be opened. It may have been moved, so try choosing it again.",
};

// kindOf a file, by its first bytes: names and types lie.
function kindOf(bytes) {
  const head = String.fromCharCode(...bytes.subarray(0, 16));
  if (head === "") return "empty";
  if (head.startsWith("%PDF")) return "pdf";
  if (/^(II\*\0|MM\0\*|II\+\0|MM\0\+)/.test(head)) return "tiff";
  if (/^....ftyp(hei|hev|mif1|msf1)/s.test(head)) return "heic";
  if (/^....ftypavi/s.test(head)) return "damaged"; // AVIF
  if (/^(....ftyp|\x1a\x45\xdf\xa3|RIFF....AVI )/s.test(head)) return "video";
  if (/^(\xff\xd8\xff|\x89PNG|GIF8|RIFF....WEBP|BM)/s.test(head)) return "damaged";
  return "other";
}

// cutOff: browsers show the upper part of such a JPEG (ITU T.81, annex B) or PNG, and grey below.
function cutOff(b) {
  if (b[0] === 0x89) return !String.fromCharCode(...b.subarray(-4096)).includes("IEND");
  if (b[0] !== 0xff) return false;
  let at = 2;
  while (at + 4 <= b.length && b[at] === 0xff && b[at + 1] !== 0xda) at += b[at + 1] === 0xff ? 1 : 2 + b[at + 2] * 256 + b[at + 3];
  for (at = b.indexOf(0xff, at + 2); at >= 0; at = b.indexOf(0xff, at + 1)) if (b[at + 1] === 0xd9) return false;
  return true;
}

// decode also by an img, with which Safari reads more kinds.
async function decode(file) {
  try {
    return await createImageBitmap(file, { imageOrientation: "from-image" });
  } catch {
    const img = new Image();
    img.src = URL.createObjectURL(file);
    try {
      await img.decode();
      return img;
    } finally {
      URL.revokeObjectURL(img.src);
    }
  }
}

function draw(picture) {
  const [width, height] = [picture.naturalWidth ?? picture.width, picture.naturalHeight ?? picture.height];
  const scale = Math.min(1, longestSide / Math.max(width, height));
  const canvas = document.createElement("canvas");
  canvas.width = Math.max(1, Math.round(width * scale));
  canvas.height = Math.max(1, Math.round(height * scale));
  const c = canvas.getContext("2d");
  c.imageSmoothingQuality = "high";
  c.fillStyle = "#fff"; // JPEG has no holes
  c.fillRect(0, 0, canvas.width, canvas.height);
  c.drawImage(picture, 0, 0, canvas.width, canvas.height);
  return canvas.toDataURL("image/jpeg", quality);
}

// read returns the photo as a data URL. An error's message is for people.
export async function read(file) {
  let bytes;
  try {
    bytes = new Uint8Array(await file.arrayBuffer());
  } catch {
    throw new Error(sentences.gone);
  }
  const kind = kindOf(bytes);
  if (kind === "damaged" && cutOff(bytes)) throw new Error(sentences.damaged);
  try {
    const url = draw(await decode(file));
    if (url.length > 100) return url; // "data:," where there was no memory for it
  } catch { /* it is none, or none that can be read here */ }
  throw new Error(sentences[kind]);
}
