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

// withheldError is the reason why a stored file is not served.
type withheldError struct{ reason error }

func (w withheldError) Error() string {
	return fmt.Sprintf("the file is not served because %v; upload the photo as a JPEG, PNG, GIF or WebP", w.reason)
}

// preparePhoto checks an uploaded photo and removes its private metadata. A file that may still
// contain a GPS position is accepted, as the API promises, and sanitizedPhoto decides later whether
// to serve it. That includes all compressed files, because many uploads run at once and there is
// not enough memory to unpack them.
func (s *Service) preparePhoto(a *act, photo []byte) ([]byte, error) {
	if err := checkImage(photo, a.Photo.Type, s.strict); err != nil {
		return nil, err
	}
	photo, complete := stripMetadata(photo, a.Photo.Type)
	if s.strict && !complete {
		return nil, badRequest("imgB64: the file is damaged: it ends too early; choose the photo again, or a different one")
	}
	if clean, err := gps.Remove(photo, 0); err == nil {
		photo, a.Photo.Sanitized = clean, true
	}
	a.Photo.Size = int64(len(photo))
	return photo, nil
}

// sanitizedPhoto returns an act's photo as it may be served, or a withheldError. A file that is not
// known to be clean is checked once, and replaced if it has private metadata.
func (s *Service) sanitizedPhoto(ctx context.Context, id int64, p photo) (photo, error) {
	if p.Sanitized {
		return p, nil
	}
	if e, ok := s.photos.cache.get(p.verdictKey()); ok {
		return p, e.err
	}

	select {
	case s.imageSlot <- struct{}{}: // the whole photo is loaded, as for a thumbnail
		defer func() { <-s.imageSlot }()
	case <-ctx.Done():
		return p, context.Cause(ctx)
	}

	if e, ok := s.photos.cache.get(p.verdictKey()); ok { // checked while this request waited
		return p, e.err
	}

	p, err := s.store.photo(ctx, id) // another request may have replaced it
	if err != nil || p.Sanitized {
		return p, err
	}

	stripped, err := s.photos.readAll(ctx, p)
	if err != nil {
		return p, err
	}
	if len(stripped) <= maxCachedPhotoSize {
		stripped = bytes.Clone(stripped) // the cache shares it, and stripMetadata works in place
	}
	stripped, _ = stripMetadata(stripped, p.Type)

	clean, err := gps.Remove(stripped, maxUnpacked)
	if err != nil {
		s.photos.cache.put(p.verdictKey(), nil, withheldError{err})
		return p, withheldError{err}
	}

	updated := p
	updated.Size, updated.Sanitized = int64(len(clean)), true
	if updated.Size != p.Size || !bytes.Equal(clean, stripped) {
		return s.replacePhoto(ctx, id, p.Key, updated, clean)
	}

	s.photos.cache.put(p.verdictKey(), nil, nil)
	if err := s.store.setPhoto(ctx, id, p.Key, updated); err != nil {
		s.log.Warn("failed to mark photo as sanitized; it will be checked again", "reason", err)
	}

	return updated, nil
}

// verdictKey returns the cache key for the result of the check: the file is either withheld or
// served as it is stored. Lists that were read before the check then need not query the database
// for each act.
func (p photo) verdictKey() string { return p.Key + "?verdict" }

// readPageActs returns the acts of a page. If the request includes photos, they are safe to serve.
func (s *Service) readPageActs(ctx context.Context, p pageRequest) ([]act, error) {
	read := func() ([]act, error) { return s.store.newestActs(ctx, p.category, p.start-1, p.end-p.start+1) }
	list, err := read()
	if err != nil || !p.images {
		return list, err
	}
	// Files are checked one at a time. The requests that wait must not hold their captions in
	// memory meanwhile, so they read the list again afterwards.
	if unchecked := s.uncheckedPhotos(list); len(unchecked) > 0 {
		if _, err := s.sanitizePhotos(ctx, unchecked); err != nil {
			return nil, err
		}
		if list, err = read(); err != nil {
			return nil, err
		}
	}
	return s.sanitizePhotos(ctx, list)
}

// uncheckedPhotos returns the acts for which sanitizedPhoto would block, with only their ID and
// photo set.
func (s *Service) uncheckedPhotos(list []act) (unchecked []act) {
	for _, a := range list {
		if a.Photo.Sanitized {
			continue
		}
		if _, checked := s.photos.cache.get(a.Photo.verdictKey()); !checked {
			unchecked = append(unchecked, act{ID: a.ID, Photo: a.Photo})
		}
	}
	return unchecked
}

// sanitizePhotos drops the acts that were deleted in the meantime, and marks withheld files.
func (s *Service) sanitizePhotos(ctx context.Context, list []act) (kept []act, err error) {
	for _, a := range list {
		a.Photo, err = s.sanitizedPhoto(ctx, a.ID, a.Photo)
		switch {
		case err == nil:
		case errors.As(err, new(withheldError)):
			a.Withheld = err.Error()
		case errors.Is(err, errNotFound):
			continue
		default:
			return nil, err
		}
		kept = append(kept, a)
	}
	return kept, nil
}

// replacePhoto stores a new photo for an act. The old one is left for the sweeper, because a client
// may still be reading it.
func (s *Service) replacePhoto(ctx context.Context, id int64, oldKey string, updated photo, body []byte) (photo, error) {
	updated.Key = newPhotoKey()
	if err := s.photos.put(ctx, updated.Key, updated.Type, body); err != nil {
		return updated, err
	}
	err := s.store.setPhoto(ctx, id, oldKey, updated)
	if err == nil || errors.Is(err, errOutcomeUnknown) {
		return updated, err
	}
	s.photos.remove(ctx, s.log, updated.Key)
	if errors.Is(err, errNotFound) { // another process replaced it first, or the act was deleted
		if updated, err = s.store.photo(ctx, id); err == nil && !updated.Sanitized { // a new act has reused the ID
			err = errNotFound
		}
		return updated, err
	}
	return updated, fmt.Errorf("replace photo: %w", err)
}
