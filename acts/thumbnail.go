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
	jpegGrade    = 80
	maxJPEG      = 1<<16 - 1 // pixels of a side (ITU T.81, B.2.2)
)

// widths that thumbnails have. Who asks for another gets the next larger one: a photo
// costs the work and the memory of these few at most.
var widths = [...]int{64, 160, 320, 640, 1280, maxWidth}

// nextWidth is of those that there are.
func nextWidth(asked int) int {
	for _, w := range widths {
		if w >= asked {
			return w
		}
	}
	return maxWidth
}

// noThumbnail is why a photo has none. A photo's key never has other bytes, so that this
// stays true.
type noThumbnail string

func (e noThumbnail) Error() string { return string(e) }

const (
	errNoImage = noThumbnail("can not be decoded")
	// The others are shown as they are.
	errTooManyPixels = noThumbnail("has more pixels than there is memory for")
	errTooManyScans  = noThumbnail("has more scans than anybody waits for")
	errOtherKind     = noThumbnail("is of a kind that only browsers read") // such as a WebP that moves
	errThumbnailSize = noThumbnail("makes a thumbnail of more than 4 MiB")
)

// smaller is a photo made smaller, nil where it is narrow enough as it is. Of those who
// want the same at once the first makes it, or finds that there is none.
func (s *Service) smaller(ctx context.Context, p photo, width int) ([]byte, error) {
	key := fmt.Sprintf("%s?w=%d", p.Key, width)
	if e, ok := s.photos.cache.get(key); ok {
		return e.body, e.err
	}
	select {
	case s.shrinking <- struct{}{}:
		defer func() { <-s.shrinking }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if e, ok := s.photos.cache.get(key); ok { // made while this one waited
		return e.body, e.err
	}
	whole, err := s.photos.whole(ctx, p)
	if err != nil {
		return nil, err
	}
	s.metrics.thumbnails.Inc()
	body, err := shrink(whole, width)
	if errors.Is(err, errNoImage) {
		if _, ended := bare(bytes.Clone(whole), p.Type); ended {
			err = errOtherKind
		}
	}
	if no := noThumbnail(""); err == nil || errors.As(err, &no) {
		s.photos.cache.put(key, body, err)
	}
	return body, err
}

// shrink makes a photo smaller; it returns nil where it is narrow enough as it is.
func shrink(whole []byte, width int) ([]byte, error) {
	c, format, err := image.DecodeConfig(bytes.NewReader(whole))
	if err != nil || c.Width < 1 || c.Height < 1 {
		return nil, errNoImage
	}
	held := orientation(whole)
	said := uprightSize(image.Rect(0, 0, c.Width, c.Height), held)
	if said.Dx() <= width && !needsRotation(format, held) {
		return nil, nil
	}
	width = min(width, said.Dx())
	var from image.Image
	switch {
	case format == "jpeg":
		from, err = fromJPEG(whole, said, width)
	case format == "png" && !interlaced(whole):
		from, err = fromPNG(whole, said, width)
	default:
		return fromAll(whole, c, format, width)
	}
	if err != nil {
		return nil, err
	}
	size, err := thumbnailSize(said, width, 0)
	if err != nil {
		return nil, err
	}
	return drawn(upright(from, held), size, whole)
}

// needsRotation reports whether even a small photo must be redrawn. Chromium ignores the
// orientation of a WebP, so it would be upright at some widths and on its side at others.
func needsRotation(format string, orientation int) bool { return format == "webp" && orientation != 1 }

// fromJPEG decodes a photo as small as its thumbnail allows, or smaller where there is no
// memory for that.
func fromJPEG(whole []byte, said image.Rectangle, width int) (image.Image, error) {
	if scans(whole) > maxScans {
		return nil, errTooManyScans
	}
	const all = 8 // samples of a block's side
	for n := (width*all + said.Dx() - 1) / said.Dx(); n > 0; n-- {
		cost, err := scaled.Cost(whole, n)
		if err != nil {
			return nil, errNoImage
		}
		if _, err := thumbnailSize(said, width, cost); err != nil {
			continue
		}
		m, err := scaled.JPEG(whole, n)
		if err != nil {
			return nil, errNoImage
		}
		return m, nil
	}
	return nil, errTooManyPixels
}

// fromPNG reads it row by row.
func fromPNG(whole []byte, said image.Rectangle, width int) (image.Image, error) {
	const pixel = 4 // bytes: red, green, blue and alpha
	for side := said.Dx() / width; side <= said.Dx(); side++ {
		cost := int64(said.Dx()/side+1) * int64(said.Dy()/side+1) * pixel
		if _, err := thumbnailSize(said, width, cost); err != nil {
			continue
		}
		m, err := scaled.PNG(whole, side)
		if err != nil {
			return nil, errNoImage
		}
		return m, nil
	}
	return nil, errTooManyPixels
}

// fromAll of its pixels, which are in memory at once.
func fromAll(whole []byte, c image.Config, format string, width int) ([]byte, error) {
	held, cost := orientation(whole), decodedCost(format, c, whole)
	if _, err := thumbnailSize(uprightSize(image.Rect(0, 0, c.Width, c.Height), held), width, cost); err != nil {
		return nil, err
	}
	from, _, err := image.Decode(bytes.NewReader(whole))
	if err != nil {
		return nil, errNoImage
	}
	b := uprightSize(from.Bounds(), held) // the first picture of a GIF may be a part of what its head says
	if b.Dx() <= width && !needsRotation(format, held) {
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
	return drawn(upright(from, held), size, whole)
}

func drawn(from image.Image, size image.Rectangle, whole []byte) ([]byte, error) {
	to := image.NewRGBA(size)
	draw.ApproxBiLinear.Scale(to, size, from, from.Bounds(), draw.Src, nil)
	applyGamma(to, whole)
	body, err := encode(to)
	if err != nil {
		return nil, err
	}
	return withProfile(body, profileOf(whole)), nil
}

func encode(m *image.RGBA) ([]byte, error) {
	out, err := limited{limit: maxThumbnail}, error(nil)
	if m.Opaque() && m.Rect.Dy() <= maxJPEG {
		err = jpeg.Encode(&out, m, &jpeg.Options{Quality: jpegGrade})
	} else {
		err = png.Encode(&out, m)
	}
	if errors.Is(err, errFull) {
		return nil, errThumbnailSize
	}
	return bytes.Clone(out.b.Bytes()), err // no more than its length
}

// thumbnailSize of a picture that is wider than width, and costs as much when it is
// decoded.
func thumbnailSize(b image.Rectangle, width int, cost int64) (image.Rectangle, error) {
	const pixel = 4 // bytes: red, green, blue and alpha
	height := max(1, int64(b.Dy())*int64(width)/int64(b.Dx()))
	if room := maxDecoded - cost; room < 0 || height > room/pixel/int64(width) {
		return image.Rectangle{}, errTooManyPixels
	}
	return image.Rect(0, 0, width, int(height)), nil
}
