package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/cluster/snapshot"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

const restoreHelp = `Restore the services in a snapshot: their specs and manually set replica counts.
Their projects are restored first, with their isolation, settings and kept variables. Previews are skipped.
A service whose update had failed or not finished returns as its last good revision.

Containers start as for a new service, with new numbers and ports. The old cluster's nodes,
users, turns, request counts and events are not restored. Services that are not in the snapshot
are left alone, and a stopped service stays stopped. Volumes keep their current backup settings,
once the cluster has finished its upgrade. As in a rollback, a service keeps its current allow,
deny, basic_auth and private. It is safe to repeat a restore. It does not wait for the rollouts.

A restore runs no before command or one-time service for a project that has run in this cluster,
or has data there. It refuses such a change to a running service. A service that is stopped or
missing is restored stopped, and the restore fails: 'orchctl start' then runs the command.
The same holds for a service that would start the image of such a before command: start it last.

A snapshot does not contain volume data. A volume of scope cluster or replica that had data does
not start empty: its services wait until a node has its directory, or until you import it.
Nor does it contain the directories and files that are sent for a Compose file. Services that
need them are skipped unless the cluster has them: apply their file after the restore.

The values of secret_env, secrets, basic_auth and secret files are encrypted with the original
cluster's key. To restore them to another cluster, pass the file cluster.key from the data
directory of any node of the original cluster.`

func (a Commands) snapshotRestoreCommand() *cobra.Command {
	var yes, abandon bool
	var keyFile string
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore the services in a snapshot to a new or existing cluster", Args: cobra.ExactArgs(1),
		Long:    restoreHelp,
		Example: "  orchctl snapshot restore monday.snap\n  orchctl snapshot restore monday.snap --cluster-key old/cluster.key",
		RunE: func(cmd *cobra.Command, args []string) error {
			m, v, err := readArchive(args[0])
			if err != nil {
				return err
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				const allowStale = false
				var archive bytes.Buffer
				if err := c.Archive(ctx, allowStale, &archive); err != nil {
					return err
				}

				_, current, err := snapshot.Read(&archive)
				if err != nil {
					return err
				}

				v, leftOut := snapshot.LastGood(v)
				if v, err = decryptSecrets(a.withoutPreviews(v), current.ClusterID, keyFile, cmd.InOrStdin()); err != nil {
					return fmt.Errorf("%s: %w", args[0], err)
				}

				projects, err := planProjectRestore(v, current)
				if err == nil {
					err = apply.CheckRestoredRenames(v, current)
				}
				if err != nil {
					return err
				}

				saved := withEffectiveScale(v)
				v = withCurrentSettings(saved, current)

				plan, err := restorePlan(ctx, c, v, current, leftOut)
				if err != nil {
					return err
				}

				plan, skipped, err := withoutMissingBundles(ctx, c, v, plan)
				if err != nil {
					return err
				}

				if err := planMigrations(ctx, c, saved, v, current, plan); err != nil {
					return err
				}

				noteKeptProtections(saved, current, plan)
				volumes := planVolumeRestore(v, current, abandon)
				if err := a.printRestorePlan(m, current.ClusterID, plan, projects, volumes); err != nil {
					return err
				}

				a.warnOfBackupChanges(saved, v, current, plan)
				a.warnOfTakeovers(v, current)
				a.warnOfMissingTargets(v, current)
				a.warnOfMissingDNSLogin(v, current)
				a.warnOfReplacedVariables(v, current, plan)

				variables := a.planKeptEnv(v, current)
				if len(skipped) > 0 && !yes {
					fmt.Fprintln(a.Stderr, "warning:", missingBundlesError(skipped))
				}

				if err := a.Confirm(cmd, yes, "Restore these services?"); err != nil {
					return err
				}

				ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout) // restart the timeout after the prompt
				defer cancel()

				if err := projects.restore(ctx, c); err != nil {
					return err
				}
				if err := volumes.registerExpected(ctx, c); err != nil {
					return err
				}

				return errors.Join(restoreKeptEnv(ctx, c, variables), a.restoreServices(ctx, c, v, current, plan),
					missingBundlesError(skipped))
			})
		},
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	cmd.Flags().StringVar(&keyFile, "cluster-key", "", "Path to the original cluster's cluster.key, to decrypt secrets (- for stdin)")
	cmd.Flags().BoolVar(&abandon, "abandon-data", false, "Let volumes start empty if no node has their data")
	return cmd
}

func (a Commands) printRestorePlan(
	m snapshot.Meta, cluster string, plan []restoreStep, projects projectRestore, volumes volumeRestore,
) error {
	if a.Output == "json" {
		projects.describe(a.Stderr)
		volumes.describe(a.Stderr)
	}

	return a.Print(plan, func(w io.Writer) {
		cli.Fprintf(w, "Restoring the snapshot of cluster %s, taken at %s, into cluster %s:\n\nSERVICE\tACTION\tIMAGE\n",
			m.ClusterID, m.TakenAt.Local().Format(time.DateTime), cluster)

		for _, p := range plan {
			p.Do = cli.DisplayAction(p.Do)
			if p.Stopped {
				p.Do += " (stopped)"
			}
			cli.Fprintf(w, "%s\t%s\t%s\n", p.Service, p.Do, p.Image)
		}

		for _, p := range plan {
			p.describe(w)
		}

		projects.describe(w)
		volumes.describe(w)
	})
}

// maxClusterKeySize is the maximum size of a cluster key file, in bytes. A real one has 65.
const maxClusterKeySize = 4 << 10

// decryptSecrets returns the state with its services' secrets decrypted if they are restored to
// another cluster, which encrypts them again with its own key. The original cluster accepts them as
// they are.
func decryptSecrets(from *fsm.State, to, keyFile string, stdin io.Reader) (*fsm.State, error) {
	names := secretNames(from)
	if len(names) == 0 || from.ClusterID == to {
		return from, nil
	}
	if keyFile == "" {
		return nil,
			fmt.Errorf("%s: encrypted by cluster %s, so cluster %s cannot decrypt it: pass the original cluster's key with --cluster-key FILE ('cluster.key' in the data directory of any of its nodes), or apply the services from their original spec files instead",
				strings.Join(names, ", "), from.ClusterID, to)
	}

	key, err := readClusterKey(keyFile, stdin)
	if err != nil {
		return nil, fmt.Errorf("--cluster-key: %w", err)
	}

	out := *from
	if out.Projects, err = decryptPreviewAuth(from, key); err != nil {
		return nil, err
	}
	if out.KeptEnv, err = decryptKeptEnv(from, key); err != nil {
		return nil, err
	}

	out.Services = slices.Clone(from.Services)
	for i, s := range out.Services {
		out.Services[i].Spec, err = s.Spec.MapSecrets(func(at, name, value string) (string, error) {
			if !pki.SealedEnv(value) || s.Removing {
				return value, nil
			}
			text, err := pki.OpenEnv(key, s.Name, name, value)
			if err != nil {
				return "", fmt.Errorf("--cluster-key: %s %s: %w: is it the key of cluster %s?", s.Name, at, err, from.ClusterID)
			}
			return text, nil
		})
		if err != nil {
			return nil, err
		}
	}

	return &out, nil
}

// secretNames lists the encrypted values in the services and projects of a state.
func secretNames(v *fsm.State) (names []string) {
	for _, s := range v.Services {
		_, _ = s.Spec.MapSecrets(func(at, _, value string) (string, error) { // the callback never fails
			if !s.Removing && pki.SealedEnv(value) {
				names = append(names, s.Name+" "+at)
			}
			return value, nil
		})
	}
	for _, k := range v.KeptEnv {
		names = append(names, "the variables of the absent service "+k.Service)
	}
	for _, p := range v.Projects {
		if len(p.Settings.Previews.BasicAuth) > 0 {
			names = append(names, "--preview-auth of project "+p.Name)
		}
	}
	return names
}

func readClusterKey(file string, stdin io.Reader) ([]byte, error) {
	if file != "-" {
		if err := pki.CheckPrivate(file); err != nil {
			return nil, err
		}
	}
	b, err := cli.ReadSecret(file, stdin, maxClusterKeySize)
	if err != nil {
		return nil, err
	}
	return pki.DecodeSealKey(b)
}

// restoreStep is what a restore does to one service.
type restoreStep struct {
	Service string `json:"service"`
	Do      string `json:"do"` // add, change or nothing
	Image   string `json:"image"`
	Stopped bool   `json:"stopped,omitempty"`

	// KeptProtections are the keys that keep their current values, in place of those of the snapshot.
	KeptProtections []string `json:"kept_protections,omitempty"`
	// Runs describes the before command or the one-time run that the service starts with.
	Runs string `json:"runs,omitempty"`
	// After are the stopped services whose before command must succeed before this one starts their code.
	After []string `json:"after,omitempty"`
	held  bool     // it ran in the snapshot, but stays stopped because of Runs or After

	LeftOut *snapshot.LeftOut `json:"left_out,omitempty"`
	image   imageChoice
}

// describe prints what the plan's table does not show.
func (p restoreStep) describe(w io.Writer) {
	if p.LeftOut != nil {
		cli.Fprintf(w, "\nService %s %s.\n", p.Service, p.LeftOut)
	}
	if p.image.unknown {
		cli.Fprintf(w, "The snapshot has no images: push that of revision %d as %s first.\n", p.LeftOut.Good, p.Image)
	}

	if len(p.KeptProtections) > 0 {
		cli.Fprintf(w, "\nService %s keeps its current %s: a restore removes no protection, but an apply can.\n",
			p.Service, strings.Join(p.KeptProtections, ", "))
	}

	if p.Runs != "" && p.Stopped {
		cli.Fprintf(w, "\nService %s runs a command once it is started (%s).\n", p.Service, p.Runs)
	} else if p.Runs != "" {
		cli.Fprintf(w, "\nService %s runs a command (%s).\n", p.Service, p.Runs)
	}
	if len(p.After) > 0 {
		cli.Fprintf(w, "\nService %s needs the migration of %s, so start that first.\n",
			p.Service, strings.Join(p.After, " and of "))
	}
}

func (p restoreStep) applyOptions(s fsm.Service) api.ApplyOptions {
	return api.ApplyOptions{Shadowed: true, KeepImage: p.image.digest == "", Digest: p.image.digest,
		Stopped: p.Stopped, Manual: s.Manual}
}

func restorePlan(ctx context.Context, c *api.Client, from, to *fsm.State,
	leftOut map[string]snapshot.LeftOut) ([]restoreStep, error) {
	plan := []restoreStep{}
	for _, s := range from.ByAge() { // oldest first, so that a contested route goes to the same service as before
		if s.Removing {
			continue
		}

		old, exists := to.Service(s.Name)
		p := restoreStep{Service: s.Name, Do: "add", Image: s.Spec.Image, Stopped: s.Stopped}
		if update, ok := leftOut[s.Name]; ok {
			p.LeftOut = &update
			p.image = chooseImage(s, old, update)
			p.Stopped = s.Stopped || update.Awaits != ""
		}

		if exists {
			p.Do = "change"
			same, err := sameSpec(ctx, c, old.Spec, s.Spec)
			if err != nil {
				return nil, fmt.Errorf("service %s: %w", s.Name, err)
			}
			same = same && p.image.digest == "" && p.image.rollBackTo == 0
			if same && old.Manual == s.Manual && old.Stopped == p.Stopped && !old.Removing {
				p.Do = "nothing"
			}
		}

		if to.AwaitsDependency(old) { // its update would start once an earlier migration has completed
			plan = slices.Insert(plan, 0, p)
		} else {
			plan = append(plan, p)
		}
	}

	return plan, nil
}

// sameSpec reports whether s equals the cluster's spec. Only a node can compare a plain secret with
// an encrypted one.
func sameSpec(ctx context.Context, c *api.Client, current, s appspec.Spec) (bool, error) {
	if reflect.DeepEqual(current, s) || !s.HasSecrets() {
		return reflect.DeepEqual(current, s), nil
	}
	p, err := c.Plan(ctx, s, api.ApplyOptions{Shadowed: true, KeepImage: true})
	return p.Idle(), err
}

func (a Commands) restoreServices(ctx context.Context, c *api.Client, from, to *fsm.State, plan []restoreStep) error {
	done := 0
	for _, p := range plan {
		if p.Do == "nothing" {
			continue
		}

		s, _ := from.Service(p.Service)
		old, _ := to.Service(p.Service)
		if to.AtLevel() >= fsm.DeploymentLevel {
			s.Spec.Source.Marks = restoredMarks(s, old)
		}
		if err := restoreService(ctx, c, s, old, p); err != nil {
			return fmt.Errorf("service %s: %w", s.Name, err)
		}
		done++
	}

	if a.Output == "json" {
		return heldMigrationsError(plan) // the plan has already been printed
	}

	result := cli.Plural(done, "service") + " restored"
	if slices.ContainsFunc(plan, func(p restoreStep) bool { return p.Do != "nothing" && !p.Stopped }) {
		result += "; " + await.UnknownResult("SERVICE")
	}
	return errors.Join(a.PrintResult(nil, "\n%s", result), heldMigrationsError(plan))
}

// restoredMarks returns the marks with which s replaces old, which is zero for a new service.
func restoredMarks(s, old fsm.Service) appspec.SpecMarks {
	current := old.Newest().Marks
	marks := s.Newest().Marks.WithLasting(current)
	if current.SafeDefaults && appspec.SameContainers(old.Spec, s.Spec) { // they may have written to newer mounts
		marks.UnsavedMounts = current.UnsavedMounts
	}
	return marks
}

// withEffectiveScale sets the scale to one container for each service that a shared volume limits
// to one. Its stored spec would be rejected.
func withEffectiveScale(from *fsm.State) *fsm.State {
	out := *from
	out.Services = slices.Clone(from.Services)
	for i := range out.Services {
		s := &out.Services[i]
		if _, single := from.SingleWriter(s.Spec); single {
			s.Spec.Scale.Min = 1
			s.Spec.Scale.Max = 1
			s.Manual = min(s.Manual, 1)
		}
	}
	return &out
}

// restoreService turns old, which is zero for a new service, into s. A service that is to be
// stopped runs no container of the restored spec in between.
func restoreService(ctx context.Context, c *api.Client, s, old fsm.Service, p restoreStep) error {
	if p.Stopped && old.Name != "" && !old.Removing {
		if err := c.StopService(ctx, s.Name); err != nil {
			return err
		}
	}
	if p.image.rollBackTo != 0 {
		if _, err := c.RollBack(ctx, s.Name, p.image.rollBackTo, "restored from a snapshot"); err != nil {
			return err
		}
	}
	if err := c.Apply(ctx, s.Spec, p.applyOptions(s)); err != nil {
		return err
	}
	return c.Scale(ctx, s.Name, s.Manual)
}

// warnOfTakeovers warns about services that restoring a snapshot takes over from another project.
func (a Commands) warnOfTakeovers(snapshot, cluster *fsm.State) {
	owners := api.OwnersOf(cluster).Services
	for _, sv := range snapshot.Services {
		if owner := owners[sv.Name]; owner != "" && owner != sv.Spec.Project && !sv.Removing {
			fmt.Fprintf(a.Stderr, "warning: this replaces service %s of project %s\n", sv.Name, owner)
		}
	}
}

// decryptPreviewAuth is decryptSecrets for the hashes of --preview-auth.
func decryptPreviewAuth(from *fsm.State, key []byte) (projects []fsm.Project, err error) {
	projects = slices.Clone(from.Projects)
	for i, p := range projects {
		// The nodes seal them like those of a service with this name.
		spec := appspec.Spec{Name: appspec.PreviewsPrefix + p.Name, BasicAuth: p.Settings.Previews.BasicAuth}
		opened, err := spec.MapSecrets(func(_, name, value string) (string, error) {
			return pki.OpenEnv(key, spec.Name, name, value)
		})
		if err != nil {
			return nil, fmt.Errorf("--cluster-key: --preview-auth of project %s: %w: is it the key of cluster %s?", p.Name, err, from.ClusterID)
		}
		projects[i].Settings.Previews.BasicAuth = opened.BasicAuth
	}
	return projects, nil
}
