package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// statusReport is what 'backup status' prints for people.
type statusReport struct {
	api.RepositoryStatus
	undeclared []string // the volumes without the key 'backup'
	wide       bool
}

func (r statusReport) write(w io.Writer) {
	for _, line := range r.verdict() {
		cli.PrintLine(w, "%s", line)
	}

	if r.Repository != "" {
		r.writeRepository(w)
		r.writeNodes(w)
		r.writeVolumes(w)
	}
	if r.wide || r.hasDamage() {
		checkTable(w, r.RepositoryStatus)
	}

	losesEverything := r.Repository == "" || len(r.HostNodes()) > 0 // as the verdict has said
	if r.wide || !losesEverything {
		lossTable(w, r.RepositoryStatus)
	}

	if len(r.Projects) > 0 {
		fmt.Fprintln(w)
		checkpointTable(w, r.Projects)
	}
}

// verdict returns what is wrong, the worst first, or else that nothing is.
func (r statusReport) verdict() (lines []string) {
	if err := repositoryError(r.RepositoryStatus); err != nil {
		lines = append(lines, "Backups are failing: "+err.Error())
	}
	if r.Repository == "" {
		return append(lines, "No backups: "+noRepositoryHint)
	}
	if r.ReadOnly {
		return append(lines, "No new backups: "+readOnlyHint+".")
	}

	if hosts := r.HostNodes(); len(hosts) > 0 {
		lines = append(lines, localRepositoryWarning(hosts), moveRepositoryAdvice)
	}
	if r.PasswordPending {
		lines = append(lines, fmt.Sprintf("Backups are at risk: their password may never have been printed; "+
			"run 'orchctl backup init %s'", fsm.CommandArgument(r.Repository, "REPOSITORY")))
	}
	if gaps := r.gaps(); len(gaps) > 0 {
		lines = append(lines, "Backups are incomplete: "+strings.Join(gaps, "; ")+".")
	}
	if len(lines) > 0 {
		return lines
	}

	if len(r.Volumes) == 0 {
		return []string{"Only specs and settings are backed up: no volume has the key 'backup' in its spec."}
	}

	oldest := slices.MinFunc(r.Volumes, func(a, b api.RepositoryVolume) int { return a.Time.Compare(b.Time) })
	return []string{fmt.Sprintf("Backups are up to date for %s, and at most %s old.",
		cli.Plural(len(r.Volumes), "volume"), cli.Age(oldest.Time))}
}

// checkBackupsExist fails unless the repository has everything that is set up to be there, and that is more than
// nothing. Beside other backups, a volume without the key 'backup' is no error: it may be a cache.
func (r statusReport) checkBackupsExist() error {
	if r.Repository == "" {
		return errors.New(noRepositoryHint)
	}
	if r.ReadOnly {
		return errors.New(readOnlyHint)
	}

	if unstored := r.unstoredVolumes(); len(unstored) > 0 {
		return fmt.Errorf("no backup of %s is stored yet; run 'orchctl backup now'", nameAll("volume", unstored))
	}
	if r.Export != nil && r.Export.ID == "" {
		return errors.New("no export of the specs and settings is stored yet; run 'orchctl backup now'")
	}

	if len(r.Volumes) == 0 && len(r.undeclared) > 0 {
		return fmt.Errorf("no volume is backed up; set the key 'backup' for %s", nameAll("volume", r.undeclared))
	}
	if len(r.Volumes) == 0 && r.Export == nil {
		return fmt.Errorf("nothing is backed up; run 'orchctl backup init %s --export'",
			fsm.CommandArgument(r.Repository, "REPOSITORY"))
	}
	return nil
}

func (r statusReport) unstoredVolumes() (names []string) {
	for _, v := range r.Volumes {
		if v.Newest == "" {
			names = append(names, v.Name)
		}
	}
	return names
}

const readOnlyHint = "nothing is stored in a rehearsal, or until 'orchctl backup restore' has ended"

const moveRepositoryAdvice = "Keep them in a bucket or on an SFTP server elsewhere: 'orchctl backup init REPOSITORY --replace'"

func localRepositoryWarning(hosts []string) string {
	return fmt.Sprintf("Backups are at risk: the repository is on %s, so the loss of all machines would cost everything.",
		nameAll("node", hosts))
}

// gaps lists what could be in the repository, but is not.
func (r statusReport) gaps() (gaps []string) {
	if len(r.undeclared) > 0 {
		gaps = append(gaps, "the key 'backup' is not set for "+nameAll("volume", r.undeclared))
	}

	if unstored := r.unstoredVolumes(); len(unstored) > 0 {
		gaps = append(gaps, "none is stored yet of "+nameAll("volume", unstored))
	}

	if r.Export == nil {
		gaps = append(gaps, fmt.Sprintf("no export of the specs and settings is stored without "+
			"'orchctl backup init %s --export'", fsm.CommandArgument(r.Repository, "REPOSITORY")))
	} else if r.Export.ID == "" {
		gaps = append(gaps, "the first export of the specs and settings is not stored yet")
	}

	return gaps
}

func (r statusReport) hasDamage() bool {
	if r.Export != nil && r.Export.Check.Damage != "" {
		return true
	}
	return slices.ContainsFunc(r.Volumes, func(v api.RepositoryVolume) bool {
		return v.CopyCheck.Damage != "" || v.BackupCheck.Damage != ""
	})
}

func (r statusReport) writeRepository(w io.Writer) {
	cli.Fprintf(w, "\nRepository: %s\n", r.Repository)
	if e := r.Export; e != nil && !r.ReadOnly {
		cli.PrintLine(w, "%s", strings.TrimSuffix(fmt.Sprintf("Export: %s; %s", timeAndAge(e.Time), e.Error), "; "))
	}
}

// writeNodes prints nothing while every node can open the repository, unless the report is wide.
func (r statusReport) writeNodes(w io.Writer) {
	var rows [][]string
	for _, n := range r.Nodes {
		problem := n.Error
		if n.Down {
			problem = "node is down"
		}
		if r.wide || problem != "" {
			rows = append(rows, []string{n.Node, cli.OrDash(n.Restic), cmp.Or(problem, "ok")})
		}
	}

	if len(rows) > 0 {
		fmt.Fprintln(w)
		table{header: []string{"NODE", "RESTIC", "STATUS"}, rows: rows}.write(w)
	}
}

func (r statusReport) writeVolumes(w io.Writer) {
	var rows [][]string
	for _, v := range r.Volumes {
		rows = append(rows, []string{v.Name, cli.OrDash(v.Newest), cli.FormatTime(v.Time), r.volumeState(v)})
	}

	if len(rows) > 0 {
		fmt.Fprintln(w)
		table{header: []string{"VOLUME", "NEWEST", "TIME", "STATUS"}, rows: rows}.write(w)
	}
}

func (r statusReport) volumeState(v api.RepositoryVolume) string {
	switch {
	case v.Error != "":
		return "backup failed: " + v.Error
	case v.PruneError != "":
		return "pruning failed: " + v.PruneError
	case r.ReadOnly:
		return "not stored"
	case v.Pending:
		return "storing the standby copy"
	case v.Newest == "":
		return "waiting for the first standby copy"
	}
	return "ok"
}

// lossTable states its condition, because a mount or a host name can lead to a node without orch knowing.
func lossTable(w io.Writer, status api.RepositoryStatus) {
	losses := status.Losses
	if len(losses) == 0 {
		return
	}

	heading := "If the repository survives it, the loss of all machines would now cost:"
	if status.Repository == "" {
		heading = "The loss of all machines would now cost:"
	}
	if len(status.HostNodes()) > 0 {
		losses = losses[1:] // the first is the loss of the repository itself
	}

	t := table{header: []string{"PROJECT", "WHAT", "LOST"}, subject: 1}
	for _, l := range losses {
		t.rows = append(t.rows, []string{cli.OrDash(l.Project), l.What, l.Lost})
	}

	fmt.Fprintln(w, "\n"+heading)
	t.write(w)
}

// checkTable shows when each standby copy, each backup and the export was last found whole.
func checkTable(w io.Writer, status api.RepositoryStatus) {
	if len(status.Volumes) == 0 && status.Export == nil {
		return
	}
	fmt.Fprintln(w, "\nLAST FOUND WHOLE\tSTANDBY COPY\tBACKUP")
	for _, v := range status.Volumes {
		backup := "-"
		if status.Repository != "" {
			backup = describeCheck(v.BackupCheck)
		}
		cli.Fprintf(w, "volume %s\t%s\t%s\n", v.Name, describeCheck(v.CopyCheck), backup)
	}
	if status.Export != nil {
		cli.Fprintf(w, "the export\t-\t%s\n", describeCheck(status.Export.Check))
	}
}

func describeCheck(check api.CheckStatus) string {
	text := "never"
	if !check.Whole.IsZero() {
		text = cli.Age(check.Whole) + " ago"
	}
	if check.Damage != "" {
		text += " (now damaged)"
	}
	return text
}
