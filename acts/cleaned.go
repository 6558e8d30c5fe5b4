package acts

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"orch/acts/gps"
)

// maxUnpacked is how much of a compressed file is searched for a GPS position, in bytes. It
// costs about three times as much memory, which is within maxDecoded.
const maxUnpacked = 16 << 20

// withheld is the reason why a stored file is not served.
type withheld struct{ reason error }

func (w withheld) Error() string {
	return fmt.Sprintf("the file is not served because %v; upload the photo as a JPEG, PNG, GIF or WebP", w.reason)
}

// prepare checks an uploaded photo and removes its private metadata. A file that may still
// have a position is accepted, as the API promises, and left for cleaned to decide. That
// includes all compressed files: many uploads run at once, so they have no memory to unpack.
func (s *Service) prepare(a *act, photo []byte) ([]byte, error) {
	if err := checkImage(photo, a.Photo.Type, s.strict); err != nil {
		return nil, err
	}
	photo, ended := bare(photo, a.Photo.Type)
	if s.strict && !ended {
		return nil, wrong("imgB64: the file is damaged: it ends too early; choose the photo again, or a different one")
	}
	if clean, err := gps.Remove(photo, 0); err == nil {
		photo, a.Photo.Bare = clean, true
	}
	a.Photo.Size = int64(len(photo))
	return photo, nil
}

// cleaned returns an act's photo as it may be served, or a withheld error. A file that is not
// known to be clean is checked once, and replaced if it has private metadata.
func (s *Service) cleaned(ctx context.Context, id int64, p photo) (photo, error) {
	if p.Bare {
		return p, nil
	}
	if e, ok := s.photos.cache.get(p.verdictKey()); ok {
		return p, e.err
	}
	select {
	case s.shrinking <- struct{}{}: // it is in memory, as one for a thumbnail is
		defer func() { <-s.shrinking }()
	case <-ctx.Done():
		return p, context.Cause(ctx)
	}
	if e, ok := s.photos.cache.get(p.verdictKey()); ok { // checked while this request waited
		return p, e.err
	}
	p, err := s.store.photo(ctx, id) // another request may have replaced it
	if err != nil || p.Bare {
		return p, err
	}
	stripped, err := s.photos.whole(ctx, p)
	if err != nil {
		return p, err
	}
	if len(stripped) <= cachedPhoto {
		stripped = bytes.Clone(stripped) // others have it, and bare works in place
	}
	stripped, _ = bare(stripped, p.Type)
	clean, err := gps.Remove(stripped, maxUnpacked)
	if err != nil {
		s.photos.cache.put(p.verdictKey(), nil, withheld{err})
		return p, withheld{err}
	}
	now := p
	now.Size, now.Bare = int64(len(clean)), true
	if now.Size != p.Size || !bytes.Equal(clean, stripped) {
		return s.replace(ctx, id, p.Key, now, clean)
	}
	s.photos.cache.put(p.verdictKey(), nil, nil)
	if err := s.store.setPhoto(ctx, id, p.Key, now); err != nil {
		s.log.Warn("photo is looked at again next time", "reason", err)
	}
	return now, nil
}

// verdictKey is where the cache remembers that a file is withheld, or is served as it is stored.
// Lists that were read before the check then need not query the database for each act.
func (p photo) verdictKey() string { return p.Key + "?verdict" }

// readPart returns the acts of a page. If their photos are wanted, those are safe to serve.
func (s *Service) readPart(ctx context.Context, p part) ([]act, error) {
	read := func() ([]act, error) { return s.store.newest(ctx, p.category, p.start-1, p.end-p.start+1) }
	list, err := read()
	if err != nil || !p.images {
		return list, err
	}
	// Files are checked one at a time. The requests that wait must not hold their captions in
	// memory meanwhile, so they read the list again afterwards.
	if unchecked := s.uncheckedPhotos(list); len(unchecked) > 0 {
		if _, err := s.cleanedAll(ctx, unchecked); err != nil {
			return nil, err
		}
		if list, err = read(); err != nil {
			return nil, err
		}
	}
	return s.cleanedAll(ctx, list)
}

// uncheckedPhotos returns the acts for which cleaned would wait, with only their ID and photo.
func (s *Service) uncheckedPhotos(list []act) (unchecked []act) {
	for _, a := range list {
		if a.Photo.Bare {
			continue
		}
		if _, checked := s.photos.cache.get(a.Photo.verdictKey()); !checked {
			unchecked = append(unchecked, act{ID: a.ID, Photo: a.Photo})
		}
	}
	return unchecked
}

// cleanedAll leaves out the acts that were removed meanwhile, and marks the withheld files.
func (s *Service) cleanedAll(ctx context.Context, list []act) (all []act, err error) {
	for _, a := range list {
		a.Photo, err = s.cleaned(ctx, a.ID, a.Photo)
		switch {
		case err == nil:
		case errors.As(err, new(withheld)):
			a.Withheld = err.Error()
		case errors.Is(err, errUnknown):
			continue
		default:
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

// replace stores a photo in the place of another one, which the sweeper takes: somebody may
// be reading it.
func (s *Service) replace(ctx context.Context, id int64, old string, now photo, body []byte) (photo, error) {
	now.Key = newKey()
	if err := s.photos.put(ctx, now.Key, now.Type, body); err != nil {
		return now, err
	}
	err := s.store.setPhoto(ctx, id, old, now)
	if err == nil || errors.Is(err, errOutcome) {
		return now, err
	}
	s.photos.remove(ctx, s.log, now.Key)
	if errors.Is(err, errUnknown) { // another process was first, or the act is gone
		if now, err = s.store.photo(ctx, id); err == nil && !now.Bare { // a new act has its ID
			err = errUnknown
		}
		return now, err
	}
	return now, fmt.Errorf("store photo anew: %w", err)
}
