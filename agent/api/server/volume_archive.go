package server

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

var volumeArchiveRoutes = []route{
	{"GET /v1/volumes/{key}/export", (*Server).exportVolume, deploy, volumeInPath, action("volume export")},
	{"POST /v1/volumes/{key}/import", (*Server).importVolume,
		admin, volumeInPath, action("volume import").unless(dryInQuery)},
}

const (
	// maxTrailerMessage keeps the trailer, with JSON's escapes, within the 4 KiB that net/http reads.
	maxTrailerMessage = 600
	// withheldBytes covers a tar's end marker plus one byte, so that an archive without them is
	// visibly truncated.
	withheldBytes = 2*512 + 1
)

func (s *Server) exportVolume(w http.ResponseWriter, r *http.Request) {
	key, node := r.PathValue("key"), r.URL.Query().Get("node")
	v, err := s.volumeView(r.Context(), key, node)
	if err == nil {
		node, err = plan.ExportSource(v, key, node)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	s.log.Info("exporting volume", "by", s.callerName(r), "volume", key, "from", node)
	s.sendExport(w, r, s.diskOf(node), key)
}

func (s *Server) sendExport(w http.ResponseWriter, r *http.Request, disk volumeDisk, key string) {
	s.sendStream(w, r, key, "application/x-tar", func(w io.Writer) error {
		return disk.export(r.Context(), key, r.URL.Query().Get("live") == "1", w)
	})
}

// sendStream streams data of a volume or a container. An error after the first byte goes into a trailer if the client
// reads trailers. Otherwise it aborts the connection, so that no client mistakes the response for
// complete.
func (s *Server) sendStream(w http.ResponseWriter, r *http.Request, key, contentType string, write func(io.Writer) error) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Trailer", api.ErrorTrailer)

	out := &trackingWriter{ResponseWriter: w}
	err := write(out)
	if err == nil {
		return
	}

	if !out.started {
		w.Header().Del("Trailer")
		writeError(w, err)
		return
	}

	s.log.Warn("download failed", "subject", key, "reason", err)
	if r.Header.Get("TE") != "trailers" {
		panic(http.ErrAbortHandler)
	}

	e, _ := api.EncodeError(err)
	e.Message = e.Message[:min(len(e.Message), maxTrailerMessage)]
	text, _ := json.Marshal(e) // two strings always encode
	w.Header().Set(api.ErrorTrailer, string(text))
}

// export writes a local directory as a tar. It withholds the end until it knows that nothing wrote
// to the directory in the meantime. With live, it only checks that the directory was not replaced.
func (d localDisk) export(ctx context.Context, key string, live bool, w io.Writer) error {
	if err := plan.CheckVolumeName(key); err != nil {
		return err
	}

	d.proposer.CatchUp(ctx)
	next := d.state.Next()

	guard := exportGuard{disk: d, key: key, live: live, start: d.state.View(), oneOffs: d.OneOffs(key)}
	if err := guard.checkStart(ctx); err != nil {
		return err
	}

	copying, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for {
			select {
			case <-copying.Done():
				return
			case <-next:
				next = d.state.Next()
				if err := guard.checkUnchanged(); err != nil {
					cancel(err)
				}
			}
		}
	})

	out := &withholdingWriter{w: w}
	err := d.Export(copying, out, d.Store.Path(key))
	interrupted := context.Cause(copying)
	cancel(nil)
	watcher.Wait()
	switch {
	case interrupted != nil:
		return interrupted
	case err != nil:
		return fmt.Errorf("export volume %s: %w", key, err)
	}

	if err := guard.checkContainers(ctx); err != nil {
		return err
	}
	if err := guard.checkUnchanged(); err != nil {
		return err
	}

	_, err = w.Write(out.tail)
	return err
}

// exportGuard detects changes that would make an export inconsistent.
type exportGuard struct {
	disk    localDisk
	key     string
	live    bool
	start   *fsm.State
	oneOffs uint64
}

func (g exportGuard) checkStart(ctx context.Context) error {
	if user := g.writer(g.start); user != "" {
		return fmt.Errorf("%w: volume %s is in use by %s: run 'orchctl stop %[3]s' first, or add --live for a copy that may be inconsistent",
			fsm.ErrVolumeConflict, g.key, user)
	}

	// A directory that went back in time cannot be opened, but may have the only data that are left.
	record, ok := g.start.Volume(g.key)
	if ok && !record.Outdated && g.start.SameLocation(record.Node, g.disk.Node) {
		if record.State == fsm.VolumeNew && len(g.start.DirectoriesOf(g.key)) == 0 {
			return fmt.Errorf("%w: volume %s has not been created yet, so it has no data to export", fsm.ErrVolumeConflict, g.key)
		}
		if err := g.disk.Store.Open(g.start, record); err != nil {
			return fmt.Errorf("%w: %w; see 'orchctl volume ls'", fsm.ErrVolumeConflict, err)
		}
	}
	if err := g.checkUnchanged(); err != nil {
		return err
	}
	return g.checkContainers(ctx)
}

func (g exportGuard) checkContainers(ctx context.Context) error {
	if g.live {
		return nil
	}
	if err := g.disk.InUse(ctx, g.key); err != nil {
		return fmt.Errorf("%w: export again later, or add --live for a copy that may be inconsistent", err)
	}
	return nil
}

// writer names a service that may write to the directory, unless the export is live.
func (g exportGuard) writer(v *fsm.State) string {
	if g.live {
		return ""
	}
	for _, row := range v.VolumeRows(g.key) {
		if v.SameLocation(row.Node, g.disk.Node) {
			return row.Service
		}
	}
	if sv, ok := v.Service(v.VolumeTask(g.key)); ok && v.SameLocation(sv.Task.Node, g.disk.Node) {
		return sv.Name
	}
	if job, node := v.VolumeJob(g.key); job != "" && v.SameLocation(node, g.disk.Node) {
		return path.Dir(job)
	}
	return ""
}

func (g exportGuard) checkUnchanged() error {
	v := g.disk.state.View()
	before, _ := g.start.Volume(g.key)
	now, _ := v.Volume(g.key)
	here := func(dir fsm.VolumeDirectory) bool { return dir.Remove == 0 && v.SameLocation(dir.Node, g.disk.Node) }
	removed := slices.ContainsFunc(g.start.DirectoriesOf(g.key), here) && !slices.ContainsFunc(v.DirectoriesOf(g.key), here)
	switch {
	case removed || now.Epoch != before.Epoch:
		return fmt.Errorf("%w: volume %s was moved, replaced or removed during the export: see 'orchctl volume ls'", fsm.ErrVolumeConflict, g.key)
	case g.writer(v) != "":
		return fmt.Errorf("%w: service %s started during the export of %s: run 'orchctl stop %[2]s' and export again",
			fsm.ErrVolumeConflict, g.writer(v), g.key)
	case !g.live && g.disk.OneOffs(g.key) != g.oneOffs:
		return fmt.Errorf("%w: 'orchctl run' used %s during the export: export again", fsm.ErrVolumeConflict, g.key)
	}
	return nil
}

// withholdingWriter passes on all but the last withheldBytes, which stay in tail.
type withholdingWriter struct {
	w    io.Writer
	tail []byte
}

func (ww *withholdingWriter) Write(p []byte) (int, error) {
	ww.tail = append(ww.tail, p...)
	if surplus := len(ww.tail) - withheldBytes; surplus > 0 {
		if _, err := ww.w.Write(ww.tail[:surplus]); err != nil {
			return 0, err
		}
		ww.tail = append(ww.tail[:0], ww.tail[surplus:]...)
	}
	return len(p), nil
}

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
	var p api.ImportPlan
	if err == nil {
		p, err = plan.Import(v, key, s.backend.Volumes.Node, options)
	}
	if err == nil && dry && options.TakeOver.Project != "" {
		var space api.DiskSpace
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

func parseImportOptions(query url.Values) (o api.ImportOptions, err error) {
	o = api.ImportOptions{Node: query.Get("node"), Replace: query.Get("replace") == "1"}
	o.TakeOver.Project = query.Get("take_over")
	if text := query.Get("last_start"); text != "" {
		if o.TakeOver.LastStart, err = strconv.ParseInt(text, 10, 64); err != nil {
			return o, api.BadRequestf("last_start=%.80q: expected a time in milliseconds", text)
		}
	}
	return o, o.TakeOver.Validate()
}

// commitImport proposes a staged import. It keeps the staged copy unless the command is known to
// have failed, since a committed one has no other data; the node's sweep deletes it otherwise.
func (s *Server) commitImport(ctx context.Context, c fsm.ImportVolume, options api.ImportOptions) error {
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
	refusals := []error{api.ErrNoLeader, api.ErrForbidden, fsm.ErrStale, fsm.ErrVolumeConflict, fsm.ErrNodeDown, fsm.ErrOutOfRange, fsm.ErrLevel}
	return !errors.Is(err, api.ErrUnknown) && slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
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
		return fmt.Errorf("%w: %.80q is not the name of a staged import", api.ErrBadRequest, incoming)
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
		return fmt.Errorf("%w: nothing was imported into %s: %w", api.ErrBadRequest, key, err)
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
