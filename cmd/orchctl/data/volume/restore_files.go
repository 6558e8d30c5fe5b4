package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// restoredFiles is what `volume restore --path` prints as JSON.
type restoredFiles struct {
	From    fsm.RestoreSource `json:"from"`
	Written []string          `json:"written"`
}

// restoreFiles copies files or directories of a standby copy or a backup into the local directory dir.
func (a invocation) restoreFiles(cmd *cobra.Command, c *api.Client, volume, from string, paths []string,
	dir string) error {
	hasEmptyFrom := cmd.Flags().Changed("from") && from == ""
	if dir == "" || hasEmptyFrom {
		return errors.New("--to and --from must not be empty: give a value, such as '--to .'")
	}

	paths, err := api.CleanVolumePaths(volume, paths)
	if err != nil {
		return err
	}

	planning, cancel := context.WithTimeout(cmd.Context(), a.Timeout+restoreRequestTimeout)
	defer cancel()

	plan, err := c.PlanFiles(planning, volume, from, paths)
	if err != nil {
		return err
	}

	result := restoredFiles{From: a.announceSource(cmd.Context(), c, "Reading from", from, plan)}
	var names []string
	for _, p := range paths {
		name := api.VolumePathName(volume, p)
		names, result.Written = append(names, name), append(result.Written, filepath.Join(dir, name))
	}

	err = unpackInto(dir, names, func(w io.Writer) error {
		return c.DownloadFiles(cmd.Context(), volume, cmp.Or(result.From.Backup, api.FromStandby), paths, w)
	})
	if err != nil {
		return fmt.Errorf("restore files of volume %s: %w", volume, adviseOnDamage(err))
	}

	return a.PrintResult(result, "wrote %s", strings.Join(result.Written, ", "))
}
