package acts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"image"
	_ "image/gif" // register the decoders of all supported formats
	"image/jpeg"
	"image/png"

	"golang.org/x/image/draw"
	_ "golang.org/x/image/webp"

	"orch/acts/scaled"
)

const (
	// maxDecoded is the memory limit in bytes for a decoded photo and its thumbnail together.
	// Thumbnails are made one at a time, so that the whole process fits in a container of 256 MiB.
	maxDecoded = 64 << 20
	// maxPixels is the largest accepted photo, equivalent to 8192 by 8192.
	maxPixels = 64 << 20
	// maxThumbnail is the size in bytes of the largest thumbnail that is served. It is several
	// times the usual size at maxWidth.
	maxThumbnail = 4 << 20
	minWidth     = 16
	maxWidth     = 2048
	jpegQuality  = 80
	maxJPEGSide  = 1<<16 - 1 // pixels per side (ITU T.81, B.2.2)
)

// thumbnailWidths are the available widths. Requests are rounded up to one of them, which bounds
// the work and memory per photo.
var thumbnailWidths = [...]int{64, 160, 320, 640, 1280, maxWidth}

// roundUpWidth returns the smallest available width that is at least requested.
func roundUpWidth(requested int) int {
	for _, w := range thumbnailWidths {
		if w >= requested {
			return w
		}
	}
	return maxWidth
}

// thumbnailError is the reason why a photo has no thumbnail. It can be cached, because the content
// of a key never changes.
type thumbnailError string

func (e thumbnailError) Error() string { return string(e) }

const (
	errUndecodable = thumbnailError("cannot be decoded")
	// With the following errors, the original is served instead.
	errTooManyPixels     = thumbnailError("has too many pixels for the memory limit")
	errTooManyScans      = thumbnailError("has too many scans")
	errUnsupportedFormat = thumbnailError("uses a format variant that only browsers can decode") // such as an animated WebP
	errThumbnailSize     = thumbnailError("would make a thumbnail larger than 4 MiB")
)

// getThumbnail returns a photo's thumbnail, or nil if the photo is already narrow enough. The first
// of several concurrent requests makes it, and the others use the cached result.
func (s *Service) getThumbnail(ctx context.Context, p photo, width int) ([]byte, error) {
	key := fmt.Sprintf("%s?w=%d", p.Key, width)
	if e, ok := s.photos.cache.get(key); ok {
		return e.body, e.err
	}

	select {
	case s.imageSlot <- struct{}{}:
		defer func() { <-s.imageSlot }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	if e, ok := s.photos.cache.get(key); ok { // made while this request waited
		return e.body, e.err
	}

	data, err := s.photos.readAll(ctx, p)
	if err != nil {
		return nil, err
	}

	s.metrics.thumbnails.Inc()
	body, err := makeThumbnail(data, width)
	if errors.Is(err, errUndecodable) {
		if _, complete := stripMetadata(bytes.Clone(data), p.Type); complete {
			err = errUnsupportedFormat
		}
	}
	if thumbErr := thumbnailError(""); err == nil || errors.As(err, &thumbErr) {
		s.photos.cache.put(key, body, err)
	}

	return body, err
}

// makeThumbnail scales a photo down to width. It returns nil if the photo is already narrow enough.
func makeThumbnail(data []byte, width int) ([]byte, error) {
	c, format, err := image.DecodeConfig(bytes.NewReader(data))
	if err != nil || c.Width < 1 || c.Height < 1 {
		return nil, errUndecodable
	}

	orientation := readOrientation(data)
	bounds := orientedBounds(image.Rect(0, 0, c.Width, c.Height), orientation)
	if bounds.Dx() <= width && !needsRotation(format, orientation) {
		return nil, nil
	}
	width = min(width, bounds.Dx())

	var from image.Image
	switch {
	case format == "jpeg":
		from, err = decodeScaledJPEG(data, bounds, width)
	case format == "png" && !isInterlacedPNG(data):
		from, err = decodeScaledPNG(data, bounds, width)
	default:
		return thumbnailFromFullDecode(data, c, format, width)
	}
	if err != nil {
		return nil, err
	}

	size, err := thumbnailSize(bounds, width, 0)
	if err != nil {
		return nil, err
	}

	return renderThumbnail(applyOrientation(from, orientation), size, data)
}

// needsRotation reports whether even a small photo must be redrawn. Chromium ignores the
// orientation of a WebP, so it would be upright at some widths and on its side at others.
func needsRotation(format string, orientation int) bool { return format == "webp" && orientation != 1 }

// decodeScaledJPEG decodes a JPEG at the smallest scale that is large enough for the thumbnail, or
// at a smaller one if the memory limit requires it.
func decodeScaledJPEG(data []byte, bounds image.Rectangle, width int) (image.Image, error) {
	if countJPEGScans(data) > maxScans {
		return nil, errTooManyScans
	}

	const fullScale = 8 // samples per side of a full-size block
	for n := (width*fullScale + bounds.Dx() - 1) / bounds.Dx(); n > 0; n-- {
		cost, err := scaled.Cost(data, n)
		if err != nil {
			return nil, errUndecodable
		}
		if _, err := thumbnailSize(bounds, width, cost); err != nil {
			continue
		}

		m, err := scaled.JPEG(data, n)
		if err != nil {
			return nil, errUndecodable
		}
		return m, nil
	}

	return nil, errTooManyPixels
}

// decodeScaledPNG decodes a PNG row by row at a reduced size.
func decodeScaledPNG(data []byte, bounds image.Rectangle, width int) (image.Image, error) {
	const pixel = 4 // bytes: red, green, blue and alpha
	for side := bounds.Dx() / width; side <= bounds.Dx(); side++ {
		cost := int64(bounds.Dx()/side+1) * int64(bounds.Dy()/side+1) * pixel
		if _, err := thumbnailSize(bounds, width, cost); err != nil {
			continue
		}
		m, err := scaled.PNG(data, side)
		if err != nil {
			return nil, errUndecodable
		}
		return m, nil
	}
	return nil, errTooManyPixels
}

// thumbnailFromFullDecode makes a thumbnail by decoding the whole image into memory.
func thumbnailFromFullDecode(data []byte, c image.Config, format string, width int) ([]byte, error) {
	orientation, cost := readOrientation(data), decodedCost(format, c, data)
	if _, err := thumbnailSize(orientedBounds(image.Rect(0, 0, c.Width, c.Height), orientation), width, cost); err != nil {
		return nil, err
	}

	from, _, err := image.Decode(bytes.NewReader(data))
	if err != nil {
		return nil, errUndecodable
	}

	b := orientedBounds(from.Bounds(), orientation) // the first frame of a GIF may be smaller than its header says
	if b.Dx() <= width && !needsRotation(format, orientation) {
		return nil, nil
	}

	size, err := thumbnailSize(b, width, cost)
	if err != nil {
		return nil, err
	}

	if format == "webp" {
		expandVideoRange(from)
	}

	if factor := b.Dx() / width; factor > 1 {
		reducedCost := 4 * int64(b.Dx()/factor+1) * int64(b.Dy()/factor+1)
		if _, err := thumbnailSize(b, width, cost+reducedCost); err == nil {
			from = averageBlocks(from, factor)
		}
	}

	return renderThumbnail(applyOrientation(from, orientation), size, data)
}

func renderThumbnail(from image.Image, size image.Rectangle, data []byte) ([]byte, error) {
	to := image.NewRGBA(size)
	draw.ApproxBiLinear.Scale(to, size, from, from.Bounds(), draw.Src, nil)
	applyGamma(to, data)
	body, err := encodeThumbnail(to)
	if err != nil {
		return nil, err
	}
	return embedColorProfile(body, readColorProfile(data)), nil
}

func encodeThumbnail(m *image.RGBA) ([]byte, error) {
	out, err := limitedBuffer{limit: maxThumbnail}, error(nil)
	if m.Opaque() && m.Rect.Dy() <= maxJPEGSide {
		err = jpeg.Encode(&out, m, &jpeg.Options{Quality: jpegQuality})
	} else {
		err = png.Encode(&out, m)
	}
	if errors.Is(err, errBufferFull) {
		return nil, errThumbnailSize
	}
	return bytes.Clone(out.b.Bytes()), err // drop the spare capacity
}

// thumbnailSize returns the bounds of b scaled to width. It returns errTooManyPixels if the
// thumbnail plus cost bytes for decoding would exceed maxDecoded.
func thumbnailSize(b image.Rectangle, width int, cost int64) (image.Rectangle, error) {
	const pixel = 4 // bytes: red, green, blue and alpha
	height := max(1, int64(b.Dy())*int64(width)/int64(b.Dx()))
	if available := maxDecoded - cost; available < 0 || height > available/pixel/int64(width) {
		return image.Rectangle{}, errTooManyPixels
	}
	return image.Rect(0, 0, width, int(height)), nil
}
