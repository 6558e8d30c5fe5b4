// Reads a file that the user has chosen. An image is converted to a JPEG that is small enough to
// upload. Any other file causes an error that says what it is and what to do.
const longestSide = 1600; // pixels
const quality = 0.85;

const errorMessages = {
  empty: "This file is empty. If the photo is stored in the cloud, download it first and try again.",
  pdf: "This is a PDF, not a photo. Take a screenshot of the page and use that instead.",
  tiff: "This is a TIFF, which browsers can’t display. Save it as a JPEG and try again.",
  heic: "This is a HEIC photo, which this browser can’t open. Share it directly from your iPhone, or save it as a JPEG first.",
  video: "This is a video. Take a screenshot of the best moment and use that instead.",
  damaged: "This photo is damaged. If it still opens on your device, take a screenshot and use that instead.",
  other: "This file isn’t a supported photo. Choose a JPEG, PNG, GIF or WebP.",
  gone: "This file can’t be opened. It may have been moved, so try choosing it again.",
};

// detectKind identifies a file by its first bytes, because names and MIME types are unreliable.
function detectKind(bytes) {
  const header = String.fromCharCode(...bytes.subarray(0, 16));
  if (header === "") return "empty";
  if (header.startsWith("%PDF")) return "pdf";
  if (/^(II\*\0|MM\0\*|II\+\0|MM\0\+)/.test(header)) return "tiff";
  if (/^....ftyp(hei|hev|mif1|msf1)/s.test(header)) return "heic";
  if (/^....ftypavi/s.test(header)) return "damaged"; // AVIF
  if (/^(....ftyp|\x1a\x45\xdf\xa3|RIFF....AVI )/s.test(header)) return "video";
  if (/^(\xff\xd8\xff|\x89PNG|GIF8|RIFF....WEBP|BM)/s.test(header)) return "damaged";
  return "other";
}

// isTruncated detects an incomplete JPEG (ITU T.81, annex B) or PNG, which browsers would decode
// with a grey lower part.
function isTruncated(b) {
  if (b[0] === 0x89) return !String.fromCharCode(...b.subarray(-4096)).includes("IEND");
  if (b[0] !== 0xff) return false;
  let at = 2;
  while (at + 4 <= b.length && b[at] === 0xff && b[at + 1] !== 0xda) at += b[at + 1] === 0xff ? 1 : 2 + b[at + 2] * 256 + b[at + 3];
  for (at = b.indexOf(0xff, at + 2); at >= 0; at = b.indexOf(0xff, at + 1)) if (b[at + 1] === 0xd9) return false;
  return true;
}

// decode falls back to an img element, through which Safari supports more formats.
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
  c.fillStyle = "#fff"; // JPEG has no transparency
  c.fillRect(0, 0, canvas.width, canvas.height);
  c.drawImage(picture, 0, 0, canvas.width, canvas.height);
  return canvas.toDataURL("image/jpeg", quality);
}

// read returns the photo as a data URL. Error messages are suitable for users.
export async function read(file) {
  let bytes;
  try {
    bytes = new Uint8Array(await file.arrayBuffer());
  } catch {
    throw new Error(errorMessages.gone);
  }
  const kind = detectKind(bytes);
  if (kind === "damaged" && isTruncated(bytes)) throw new Error(errorMessages.damaged);
  try {
    const url = draw(await decode(file));
    if (url.length > 100) return url; // the URL is "data:," if the browser ran out of memory
  } catch { /* not an image that this browser can decode */ }
  throw new Error(errorMessages[kind]);
}
