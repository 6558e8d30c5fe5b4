package project

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/bcrypt"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// publicPreviews is the value of --preview-auth that admits everybody.
const publicPreviews = "none"

// previewFlags are the settings for previews that 'project create' and 'project set' take.
type previewFlags struct {
	fsm.PreviewSettings
	auth         []string
	passwordFile string
}

func (f *previewFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.Domain, "preview-domain", "", "Allow previews, on hosts below this domain ('' to allow none)")
	flags.BoolVar(&f.Data, "preview-data", false, "Let previews start on a copy of the project's volumes; needs --preview-auth")
	flags.StringSliceVar(&f.auth, "preview-auth", nil, "Address or prefix that may reach previews, or a user who needs a password; "+
		"may be repeated, and with both kinds a client needs both (none for everybody; default: a generated password)")
	flags.StringVar(&f.passwordFile, "password-file", "", "File with the password of the user in --preview-auth (default: a prompt, or stdin)")
	flags.BoolVar(&f.SharedDatabase, "preview-shared-database", false, "Let previews have the project's URL of a database outside the preview")
	flags.IntVar(&f.Max, "max-previews", 0, fmt.Sprintf("Maximum number of previews (0 for the default, %d)", fsm.DefaultMaxPreviews))
	flags.DurationVar((*time.Duration)(&f.SleepAfter), "sleep-after", 0,
		fmt.Sprintf("Stop a preview that is not used for this long (0 for the default, %s)", appspec.FormatDuration(fsm.DefaultSleepAfter)))
}

// readPreviewSettings returns the settings of the flags. It reads the password, if they name a user.
func (a Commands) readPreviewSettings(cmd *cobra.Command, f previewFlags) (fsm.PreviewSettings, error) {
	s := f.PreviewSettings
	s.Domain = appspec.NormalHost(strings.TrimSpace(s.Domain))
	s.Allow = []string{}
	s.BasicAuth = map[string]string{}

	if slices.Contains(f.auth, publicPreviews) {
		if len(f.auth) > 1 || f.passwordFile != "" {
			return s, errors.New("--preview-auth none makes previews public: give no address, user or password with it")
		}
		return s, nil
	}

	var users []string
	for _, entry := range f.auth {
		address, _, _ := strings.Cut(entry, "/")
		_, err := netip.ParseAddr(address)
		switch {
		case err == nil:
			s.Allow = append(s.Allow, entry)
		case strings.ContainsAny(entry, ":/= ") || strings.Trim(entry, "0123456789.") == "": // not quoted, because it may have a password
			return s, errors.New("--preview-auth: expected an address, a prefix such as 203.0.113.0/24, or a user's name; the password comes from a prompt, stdin or --password-file")
		default:
			users = append(users, entry)
		}
	}

	switch {
	case len(users) == 0 && f.passwordFile == "":
		return s, nil
	case len(users) != 1:
		return s, fmt.Errorf("--preview-auth: expected one user for the password, got %d", len(users))
	}

	password, err := cli.PromptSecret(f.passwordFile, cmd.InOrStdin(), a.Stderr, "Password of "+users[0])
	if err == nil && password == "" {
		err = errors.New("it is empty: pass it on stdin or with --password-file")
	}

	var hash []byte
	if err == nil {
		hash, err = bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	}
	if err != nil {
		return s, fmt.Errorf("--preview-auth: the password of %s: %w", users[0], err)
	}

	s.BasicAuth[users[0]] = string(hash)
	return s, nil
}

// printPreviewSettings adds a line to the table of projects for each one that has such settings.
func printPreviewSettings(w io.Writer, list []api.ProjectInfo) {
	for _, p := range list {
		s := p.Previews
		if s.IsZero() {
			continue
		}

		parts := []string{"domain " + cmp.Or(s.Domain, "not set"), fmt.Sprintf("at most %d", cmp.Or(s.Max, fsm.DefaultMaxPreviews)),
			"sleep after " + appspec.FormatDuration(s.IdleLimit())}
		if auth := slices.Concat(s.Allow, slices.Sorted(maps.Keys(s.BasicAuth))); len(auth) > 0 {
			parts = append(parts, "only for "+strings.Join(auth, ", "))
		} else if s.Domain != "" {
			parts = append(parts, "public")
		}
		if s.Data {
			parts = append(parts, "may copy data")
		}
		if s.SharedDatabase {
			parts = append(parts, "may share a database")
		}
		cli.Fprintf(w, "\npreviews of %s: %s\n", p.Name, strings.Join(parts, "; "))
	}
}
