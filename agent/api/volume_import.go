package api

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
)

// importCommitTimeout is much longer than an election, because a failure wastes the whole upload.
const importCommitTimeout = 30 * time.Second

// importName matches the names under which imports are staged.
var importName = regexp.MustCompile(`^import-[A-Z2-7]{1,64}$`)

// importVolume stages the body on the target node, and then proposes the switch. With dry=1 it only
// checks.
func (s *Server) importVolume(w http.ResponseWriter, r *http.Request) {
	body, done := uploadBody(w, r)
	defer done()

	query := r.URL.Query()
	key, dry := r.PathValue("key"), query.Get("dry") == "1"
	options, err := parseImportOptions(query)
	if err != nil {
		writeError(w, err)
		return
	}

	v, err := s.volumeView(r.Context(), key, options.Node)
	var p ImportPlan
	if err == nil {
		p, err = plan.Import(v, key, s.backend.Volumes.Node, options)
	}
	if err == nil && dry && options.TakeOver.Project != "" {
		var space DiskSpace
		space, err = s.diskOf(p.Node).space(r.Context(), nil)
		p.Room = space.Room
	}
	if err != nil || dry {
		reply(w, p, err)
		return
	}

	c := fsm.ImportVolume{Key: key, Node: p.Node, Epoch: p.Epoch, Incoming: "import-" + rand.Text(), By: s.callerName(r)}
	c.TakeOver = options.TakeOver

	if err := s.diskOf(c.Node).stage(r.Context(), c.Incoming, key, body); err != nil {
		s.discardImport(r.Context(), c)
		writeError(w, err)
		return
	}

	options.Node = p.Node
	reply(w, p, s.commitImport(r.Context(), c, options))
}

func parseImportOptions(query url.Values) (o ImportOptions, err error) {
	o = ImportOptions{Node: query.Get("node"), Replace: query.Get("replace") == "1"}
	o.TakeOver.Project = query.Get("take_over")
	if text := query.Get("last_start"); text != "" {
		if o.TakeOver.LastStart, err = strconv.ParseInt(text, 10, 64); err != nil {
			return o, BadRequestf("last_start=%.80q: expected a time in milliseconds", text)
		}
	}
	return o, o.TakeOver.Validate()
}

// commitImport proposes a staged import. It keeps the staged copy unless the command is known to
// have failed, since a committed one has no other data; the node's sweep deletes it otherwise.
func (s *Server) commitImport(ctx context.Context, c fsm.ImportVolume, options ImportOptions) error {
	// The upload may have taken long enough for the volume to get data.
	if _, err := plan.Import(s.view(), c.Key, c.Node, options); err != nil {
		s.discardImport(ctx, c)
		return err
	}

	uncertain := false
	err := retryFor(ctx, importCommitTimeout, idempotent, func(ctx context.Context, _ bool) error {
		_, err := s.backend.Proposer.Propose(ctx, c)
		if err != nil && !isRefusal(err) {
			uncertain = true
		}
		return err
	})
	switch {
	case err == nil:
		s.backend.Proposer.CatchUp(ctx)
	case !uncertain:
		s.discardImport(ctx, c)
	}

	return err
}

// isRefusal reports whether an error of Propose means that the command changed nothing.
func isRefusal(err error) bool {
	refusals := []error{ErrNoLeader, ErrForbidden, fsm.ErrStale, fsm.ErrVolumeConflict, fsm.ErrNodeDown, fsm.ErrOutOfRange, fsm.ErrLevel}
	return !errors.Is(err, ErrUnknown) && slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
}

func (s *Server) discardImport(ctx context.Context, c fsm.ImportVolume) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	if err := s.diskOf(c.Node).discard(ctx, c.Incoming); err != nil {
		s.log.Warn("failed to discard staged import; it will be deleted after a day", "volume", c.Key, "staged", c.Incoming, "reason", err)
	}
}

func checkImportName(incoming string) error {
	if !importName.MatchString(incoming) {
		return fmt.Errorf("%w: %.80q is not the name of a staged import", ErrBadRequest, incoming)
	}
	return nil
}

// stage unpacks an archive next to the volumes and syncs it to disk.
func (d localDisk) stage(ctx context.Context, incoming, key string, archive io.Reader) error {
	if err := errors.Join(checkImportName(incoming), plan.CheckVolumeName(key)); err != nil {
		return err
	}

	checkUnused := func() error {
		if err := d.InUse(ctx, key); err != nil {
			return fmt.Errorf("%w: import again later", err)
		}
		return nil
	}
	if err := checkUnused(); err != nil {
		return err
	}

	if err := d.Store.Stage(incoming); err != nil {
		return fmt.Errorf("import volume %s: %w", key, err)
	}
	if err := d.Import(ctx, archive, d.Store.Staged(incoming, key), d.Store.Reserve()); err != nil {
		return fmt.Errorf("%w: nothing was imported into %s: %w", ErrBadRequest, key, err)
	}
	if err := d.Store.Sync(incoming); err != nil {
		return fmt.Errorf("import volume %s: %w", key, err)
	}

	return checkUnused()
}

func (d localDisk) discard(_ context.Context, incoming string) error {
	if err := checkImportName(incoming); err != nil {
		return err
	}
	return os.RemoveAll(d.Store.Staging(incoming))
}

// uploadBody returns a body that may take as long as it keeps arriving. The connection is closed
// after the response, so that a refusal does not wait for the rest. done must be called before
// the handler returns.
func uploadBody(w http.ResponseWriter, r *http.Request) (body io.Reader, done func()) {
	w.Header().Set("Connection", "close")
	control := http.NewResponseController(w)
	return uploadReader{r.Body, control}, func() { control.SetReadDeadline(time.Now().Add(time.Second)) }
}

type uploadReader struct {
	body    io.Reader
	control *http.ResponseController
}

// Read clears the deadline afterwards, because it would cancel the request while the files are
// being synced.
func (u uploadReader) Read(p []byte) (int, error) {
	if err := u.control.SetReadDeadline(time.Now().Add(uploadIdleTimeout)); err != nil {
		return 0, err
	}
	defer u.control.SetReadDeadline(time.Time{})
	return u.body.Read(p)
}
