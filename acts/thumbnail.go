package acts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"image"
	_ "image/gif" // decoders of what is taken for an image
	"image/jpeg"
	"image/png"

	"golang.org/x/image/draw"
	_ "golang.org/x/image/webp"

	"orch/acts/scaled"
)

const (
	// maxDecoded is what a decoded photo and its thumbnail may cost together, in bytes. One
	// is made at a time, beside the rest of a process in a container of 256 MiB.
	maxDecoded = 64 << 20
	// maxPixels of a photo that is taken, as many as 8192 by 8192 have.
	maxPixels = 64 << 20
	// maxThumbnail is the largest that is given, in bytes: several times what a photo of
	// maxWidth takes.
	maxThumbnail = 4 << 20
	minWidth     = 16
	maxWidth     = 2048
	jpegQuality  = 80
	maxJPEGSide  = 1<<16 - 1 // pixels of a side (ITU T.81, B.2.2)
)

// thumbnailWidths that thumbnails have. Who asks for another gets the next larger one: a photo
// costs the work and the memory of these few at most.
var thumbnailWidths = [...]int{64, 160, 320, 640, 1280, maxWidth}

// roundUpWidth is of those that there are.
func roundUpWidth(requested int) int {
	for _, w := range thumbnailWidths {
		if w >= requested {
			return w
		}
	}
	return maxWidth
}

// thumbnailError is why a photo has none. A photo's key never has other bytes, so that this
// stays true.
type thumbnailError string

func (e thumbnailError) Error() string { return string(e) }

const (
	errUndecodable = thumbnailError("can not be decoded")
	// The others are shown as they are.
	errTooManyPixels     = thumbnailError("has more pixels than there is memory for")
	errTooManyScans      = thumbnailError("has more scans than anybody waits for")
	errUnsupportedFormat = thumbnailError("is of a kind that only browsers read") // such as a WebP that moves
	errThumbnailSize     = thumbnailError("makes a thumbnail of more than 4 MiB")
)

// getThumbnail is a photo made smaller, nil where it is narrow enough as it is. Of those who
// want the same at once the first makes it, or finds that there is none.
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
	if e, ok := s.photos.cache.get(key); ok { // made while this one waited
		return e.body, e.err
	}
	data, err := s.photos.readAll(ctx, p)
	if err != nil {
		return nil, err
	}
	s.metrics.thumbnails.Inc()
	body, err := makeThumbnail(data, width)
	if errors.Is(err, errUndecodable) {
		if _, ended := stripMetadata(bytes.Clone(data), p.Type); ended {
			err = errUnsupportedFormat
		}
	}
	if reqErr := thumbnailError(""); err == nil || errors.As(err, &reqErr) {
		s.photos.cache.put(key, body, err)
	}
	return body, err
}

// makeThumbnail makes a photo smaller; it returns nil where it is narrow enough as it is.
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

// decodeScaledJPEG decodes a photo as small as its thumbnail allows, or smaller where there is no
// memory for that.
func decodeScaledJPEG(data []byte, bounds image.Rectangle, width int) (image.Image, error) {
	if countJPEGScans(data) > maxScans {
		return nil, errTooManyScans
	}
	const all = 8 // samples of a block's side
	for n := (width*all + bounds.Dx() - 1) / bounds.Dx(); n > 0; n-- {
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

// decodeScaledPNG reads it row by row.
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

// thumbnailFromFullDecode of its pixels, which are in memory at once.
func thumbnailFromFullDecode(data []byte, c image.Config, format string, width int) ([]byte, error) {
	orientation, cost := readOrientation(data), decodedCost(format, c, data)
	if _, err := thumbnailSize(orientedBounds(image.Rect(0, 0, c.Width, c.Height), orientation), width, cost); err != nil {
		return nil, err
	}
	from, _, err := image.Decode(bytes.NewReader(data))
	if err != nil {
		return nil, errUndecodable
	}
	b := orientedBounds(from.Bounds(), orientation) // the first picture of a GIF may be a part of what its head says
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
	return bytes.Clone(out.b.Bytes()), err // no more than its length
}

// thumbnailSize of a picture that is wider than width, and costs as much when it is
// decoded.
func thumbnailSize(b image.Rectangle, width int, cost int64) (image.Rectangle, error) {
	const pixel = 4 // bytes: red, green, blue and alpha
	height := max(1, int64(b.Dy())*int64(width)/int64(b.Dx()))
	if available := maxDecoded - cost; available < 0 || height > available/pixel/int64(width) {
		return image.Rectangle{}, errTooManyPixels
	}
	return image.Rect(0, 0, width, int(height)), nil
}
