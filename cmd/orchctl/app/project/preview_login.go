package project

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/bcrypt"

	"orch/agent/api"
	"orch/fsm"
)

// previewUser is the user name of a generated password.
const previewUser = "preview"

// previewLogin is the password that a project's previews get by default. The zero value is no password.
type previewLogin struct {
	password string
	hashes   map[string]string // by user
}

// needsDefaultLogin reports whether a command allows previews, and does not say who may open them.
func needsDefaultLogin(cmd *cobra.Command, given fsm.PreviewSettings) bool {
	return given.Domain != "" && !cmd.Flags().Changed("preview-auth")
}

// generateLogin returns no password if the stored settings already decide who may open previews. So public previews
// stay public, and a repeated command does not replace a password.
func generateLogin(stored fsm.PreviewSettings) (previewLogin, error) {
	if stored.Domain != "" || stored.IsProtected() {
		return previewLogin{}, nil
	}

	password := rand.Text()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return previewLogin{}, fmt.Errorf("generate a password for previews: %w", err)
	}

	return previewLogin{password, map[string]string{previewUser: string(hash)}}, nil
}

// addLoginToChange adds a generated password to a change of a project's settings, if the project needs one.
func addLoginToChange(ctx context.Context, c *api.Client, name string, to *api.PreviewChange) (previewLogin, error) {
	stored, err := readProject(ctx, c, name)
	if err != nil {
		return previewLogin{}, err
	}

	login, err := generateLogin(stored.Previews)
	if login.password != "" {
		to.BasicAuth = &login.hashes
	}
	return login, err
}

// wasCreatedWithLogin reports whether a project has these settings and a generated password.
func wasCreatedWithLogin(stored api.ProjectInfo, settings fsm.ProjectSettings) bool {
	settings.Previews.BasicAuth = map[string]string{previewUser: ""} // the API hides the hash
	return stored.Isolated && stored.ProjectSettings.Equal(settings)
}

// addTo adds the password to a command's JSON output.
func (l previewLogin) addTo(result map[string]string) map[string]string {
	if l.password != "" {
		result["preview_user"], result["preview_password"] = previewUser, l.password
	}
	return result
}

// describe returns the lines that follow a command's first.
func (l previewLogin) describe(project string) string {
	if l.password == "" {
		return ""
	}
	return fmt.Sprintf("\nIts previews ask for this login, which is not shown again:\n  User: %s\n  Password: %s\n"+
		"To replace it, run 'orchctl project set %s --preview-auth USER', or pass none to make previews public.",
		previewUser, l.password, project)
}
