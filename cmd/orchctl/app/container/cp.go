package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/lib/disk"
	"orch/agent/lib/filecopy"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

// standardStream stands for a tar archive on standard input or output.
const standardStream = "-"

// Copy returns 'orchctl cp'.
func (a Commands) Copy() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cp SOURCE DESTINATION", Short: "Copy files to or from a container", Args: cobra.ExactArgs(2),
		Long: `Copy a file or a directory to or from a container on any node, as 'docker cp' does. The
container needs no shell, and need not run.

One argument is SERVICE:PATH or SERVICE/NUMBER:PATH. The other is a local path, or - for a tar
archive. DIR/. stands for the contents of a directory. Without NUMBER, files are copied from the
first healthy container, and to all of them. With --previous, SERVICE/0 is the last container
that 'orchctl run' has kept; each also has the number that run has printed.

A file that is copied in gets the owner and mode of the one that it replaces, or else the owner
of its directory. Outside a volume, it lasts only until the container is replaced.`,
		Example: "  orchctl cp web:/app/uploads .\n  orchctl cp recovered/a.png web:/uploads/2026/\n" +
			"  orchctl cp --previous web/2:/app/uploads saved",
	}

	var order copyOrder
	previous := cmd.Flags().Bool("previous", false, "Copy from the kept container that the current one has replaced")
	cmd.Flags().BoolP("yes", "y", false, "Do not ask before using another project's service")

	rule := selection.Rule{Args: 1, Changes: true, PassesOutput: true}
	selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		order.Service, _, _ = strings.Cut(args[0], "/")
		return a.copyFiles(cmd, order)
	})

	// The project's rules apply to the container, which is a part of either argument.
	bound := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if order, err = parseCopy(args[0], args[1]); err != nil {
			return err
		}

		order.Previous = *previous
		if order.Previous && order.isUpload {
			return errors.New("--previous: a kept container can only be read: name it in the first argument")
		}
		if order.isOneOff() && !order.Previous {
			return fmt.Errorf("%s/0 is a kept container of 'orchctl run': read it with --previous", order.Service)
		}
		return bound(cmd, []string{order.Service})
	}
	cmd.ValidArgsFunction = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return nil, cobra.ShellCompDirectiveDefault
	}

	return cmd
}

// copyOrder is what the arguments of cp ask for.
type copyOrder struct {
	api.FilesRequest
	hasNumber bool
	local     string
	isUpload  bool
}

func (o copyOrder) isOneOff() bool { return o.hasNumber && o.Number == 0 }

// selects reports whether the arguments name a container. Without a number, they name the replicas.
func (o copyOrder) selects(c api.CopyContainer) bool {
	if o.isOneOff() {
		return c.OneOff
	}
	if o.hasNumber {
		return c.Number == o.Number
	}
	return !c.OneOff
}

func parseCopy(source, dest string) (order copyOrder, err error) {
	from, fromContainer := cutContainer(source)
	to, toContainer := cutContainer(dest)

	switch {
	case fromContainer && toContainer:
		return order, fmt.Errorf("%q and %q are both in containers: copy to this machine first, "+
			"or write a local path with a colon as ./PATH", source, dest)
	case fromContainer:
		order = from
		order.local = dest
	case toContainer:
		order = to
		order.local, order.isUpload = source, true
		order.Loose = source == standardStream
	default:
		return order, fmt.Errorf("neither %q nor %q is in a container: write one as SERVICE:PATH or SERVICE/NUMBER:PATH", source, dest)
	}

	if order.Path == "" || order.local == "" {
		return order, fmt.Errorf("a path is empty: write both, as in 'orchctl cp %s:/data .'", order.Service)
	}
	return order, nil
}

// cutContainer parses SERVICE[/NUMBER]:PATH. As in Docker, an argument that begins with . or / is a local path.
func cutContainer(arg string) (order copyOrder, isContainer bool) {
	name, path, hasColon := strings.Cut(arg, ":")
	service, digits, hasNumber := strings.Cut(name, "/")
	if !hasColon || service == "" || strings.HasPrefix(service, ".") {
		return order, false
	}

	number, err := strconv.Atoi(digits)
	if hasNumber && (err != nil || number < 0) {
		return order, false
	}

	req := api.FilesRequest{Service: service, Number: number, Path: path}
	return copyOrder{FilesRequest: req, hasNumber: hasNumber}, true
}

func (a invocation) copyFiles(cmd *cobra.Command, order copyOrder) error {
	ctx := cmd.Context()

	var size filecopy.Summary
	if order.isUpload && !order.Loose {
		var err error
		if size, err = filecopy.Measure(order.local); err != nil {
			return err
		}
	}
	if order.local == standardStream && !order.isUpload && cli.IsTerminal(a.Stdout) {
		return errors.New("a tar archive cannot be shown in a terminal: redirect it to a file, or name a directory")
	}

	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	list, err := findCopyContainers(ctx, c, order)
	if err != nil {
		return err
	}

	if order.isUpload {
		err = a.upload(cmd, c, order, list, size)
	} else {
		err = a.download(ctx, c, order, list)
	}
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted before the copy was complete")
	}
	return err
}

// findCopyContainers returns at least one container.
func findCopyContainers(ctx context.Context, c *api.Client, order copyOrder) (api.CopyContainers, error) {
	req := order.FilesRequest
	list, err := c.CopyContainers(ctx, req)
	if err != nil {
		return list, err
	}

	name := req.Service
	if order.hasNumber {
		name = fmt.Sprintf("%s/%d", req.Service, req.Number)
	}
	list.Containers = slices.DeleteFunc(list.Containers, func(c api.CopyContainer) bool { return !order.selects(c) })

	switch {
	case len(list.Containers) > 0:
		return list, nil
	case len(list.Missing) > 0:
		return list, fmt.Errorf("no container of %s was found, but %s did not respond: see 'orchctl node ls'",
			name, strings.Join(list.Missing, ", "))
	case req.Previous:
		return list, fmt.Errorf("%s has no previous container: one is kept, for seven days, only after a 'kept' event; "+
			"see 'orchctl events %s'", name, req.Service)
	}
	return list, fmt.Errorf("%w: %s has none; see 'orchctl ps %s', or use 'orchctl volume export' for its volumes",
		fsm.ErrNoSuchRow, name, req.Service)
}

// in returns the request for one container.
func (o copyOrder) in(c api.CopyContainer) api.FilesRequest {
	req := o.FilesRequest
	req.Number, req.Node = c.Number, c.Node
	return req
}

func (a invocation) download(ctx context.Context, c *api.Client, order copyOrder, list api.CopyContainers) error {
	from := list.Containers[0]
	a.explainChoice(order, list)

	defer a.Requests.Mute()()
	progress := newCopyProgress(a.Stderr, 0)
	defer progress.stop()

	if order.local == standardStream {
		if err := c.CopyFrom(ctx, order.in(from), io.MultiWriter(a.Stdout, progress)); err != nil {
			return err
		}
		return disk.SyncOutput(a.Stdout)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(c.CopyFrom(ctx, order.in(from), io.MultiWriter(w, progress))) }()

	target, sum, err := filecopy.Unpack(r, order.Path, order.local)
	progress.stop()
	if err != nil && target != "" && sum.Files > 1 {
		return fmt.Errorf("%w; the copy in %s is incomplete", err, target)
	}
	if err != nil {
		return err
	}

	a.warnOfSkipped(sum.Skipped)
	result := api.CopyResult{Path: strings.TrimSuffix(target, "/."), Files: sum.Files, Bytes: sum.Bytes, Skipped: sum.Skipped}
	return a.PrintResult(result, "copied %s from %s/%d to %s", describeCopy(result), order.Service, from.Number, cmp.Or(result.Path, "/"))
}

// explainChoice says which previous container is read, because the others have different files.
func (a invocation) explainChoice(order copyOrder, list api.CopyContainers) {
	if len(list.Missing) > 0 {
		fmt.Fprintf(a.Stderr, "warning: %s did not respond, and may have a later container\n", strings.Join(list.Missing, ", "))
	}
	if !order.Previous {
		return
	}

	from := list.Containers[0]
	fmt.Fprintf(a.Stderr, "reading %s/%d as it was on %s until %s\n", order.Service, from.Number, from.Node, cli.FormatTime(from.Kept))
	for _, other := range list.Containers {
		if other.Number != from.Number {
			fmt.Fprintf(a.Stderr, "%s/%d has a previous container too\n", order.Service, other.Number)
		}
	}
}

// upload copies to every container that does not see an earlier one's copy.
func (a invocation) upload(cmd *cobra.Command, c *api.Client, order copyOrder, list api.CopyContainers,
	size filecopy.Summary) error {
	var results []api.CopyResult
	var lines []string
	var err error

	for pending := list.Containers; len(pending) > 0; {
		to := pending[0]
		if order.Loose && len(results) > 0 {
			err = fmt.Errorf("standard input cannot be read again for %s/%d: repeat the command for each container", order.Service, to.Number)
			break
		}

		var result api.CopyResult
		if result, err = a.uploadTo(cmd, c, order, to, size); err != nil {
			break
		}

		results = append(results, result)
		lines = append(lines, fmt.Sprintf("copied %s to %s/%d:%s%s", describeCopy(result), order.Service, to.Number,
			fsm.PlainText(result.Path), describeOwner(result)))

		if result.Shared == appspec.ScopeCluster {
			list.Missing = nil
			break
		}
		pending = slices.DeleteFunc(pending[1:], func(other api.CopyContainer) bool {
			return result.Shared == appspec.ScopeNode && other.Node == to.Node
		})
	}

	if len(results) == 0 {
		return err
	}
	if err == nil && len(list.Missing) > 0 && order.Number == 0 {
		err = fmt.Errorf("%s did not respond, and may have more containers", strings.Join(list.Missing, ", "))
	}

	a.warnOfSkipped(size.Skipped + results[0].Skipped)
	return errors.Join(err, a.Print(results, func(w io.Writer) { fmt.Fprintln(w, strings.Join(lines, "\n")) }))
}

func (a invocation) uploadTo(
	cmd *cobra.Command, c *api.Client, order copyOrder, to api.CopyContainer, size filecopy.Summary,
) (api.CopyResult, error) {
	defer a.Requests.Mute()()
	progress := newCopyProgress(a.Stderr, size.Bytes)
	defer progress.stop()

	r, w := io.Pipe()
	defer r.Close()

	packed := make(chan error, 1)
	go func() {
		var err error
		out := io.MultiWriter(w, progress)
		if order.Loose {
			_, err = io.Copy(out, cmd.InOrStdin())
		} else {
			err = filecopy.Pack(out, order.local)
		}
		packed <- err
		w.CloseWithError(err)
	}()

	result, err := c.CopyTo(cmd.Context(), order.in(to), r)
	select {
	case packErr := <-packed:
		if packErr != nil { // it has broken the request off
			return result, fmt.Errorf("%w; nothing was copied to %s/%d", packErr, order.Service, to.Number)
		}
	default:
	}
	return result, err
}

func (a invocation) warnOfSkipped(n int) {
	if n > 0 {
		fmt.Fprintf(a.Stderr, "warning: left out %s (sockets, devices or FIFOs)\n", cli.Plural(n, "special file"))
	}
}

func describeCopy(r api.CopyResult) string {
	return fmt.Sprintf("%s (%s)", cli.Plural(r.Files, "file"), formatSize(r.Bytes))
}

func describeOwner(r api.CopyResult) string {
	if r.Owner == "" {
		return ""
	}
	return fmt.Sprintf(", with owner %s and mode %s", r.Owner, r.Mode)
}
