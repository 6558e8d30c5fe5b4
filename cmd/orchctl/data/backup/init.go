package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"orch/agent/api"
	"orch/agent/lib/disk"
	"orch/agent/lib/textfile"
	"orch/agent/storage/restic"
	"orch/cmd/orchctl/cli"
)

// maxCredentialsFile limits --credentials-file, in bytes.
const maxCredentialsFile = 64 << 10

var errRepositoryMissing = errors.New("the location has no repository")

const backupInitHelp = `Set the restic repository in which the cluster stores its backups, and create it if need be.

REPOSITORY is s3://BUCKET/PREFIX?region=REGION&endpoint=URL, where only BUCKET is required, a
directory that every node has mounted at the same path, or sftp://USER@HOST[:PORT]/DIRECTORY with
--ssh-key and --known-hosts. Every node needs restic 0.14 or newer.

The password is generated, and printed once. Keep it outside the cluster: without it nobody can
read the backups. To use an existing repository, pass --password-file. In a terminal, the command
then asks before it creates a repository, because the location may be mistyped.

A new repository also gets an export of the projects, specs, images and settings, with which
'orchctl backup restore' brings back a lost cluster. Its password then opens the services' secrets
too. An existing repository gets exports only with --export, and --export=false ends them.

A bucket's credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from
--credentials-file, and stored encrypted. The command is safe to repeat; repeat it with new
credentials to replace them.`

func (a Commands) backupInitCommand() *cobra.Command {
	var access repositoryFlags
	var yes, replace, export bool
	cmd := &cobra.Command{
		Use: "init REPOSITORY", Short: "Set the backup repository, and create it if need be", Long: backupInitHelp, Args: cobra.ExactArgs(1),
		Example: `  orchctl backup init 's3://my-backups/orch?region=eu-west-1' --credentials-file keys.env
  orchctl backup init /mnt/backups/orch
  orchctl backup init /mnt/backups/orch --password-file password.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			request, err := a.repositoryRequest(cmd, args[0], access)
			if err != nil {
				return err
			}

			request.Replace = replace
			if cmd.Flags().Changed("export") {
				request.Export = &export
			}

			run := func() error {
				return a.WithSlowClient(cmd, repositoryWait, func(ctx context.Context, c *api.Client) error {
					return a.initBackups(ctx, c, request)
				})
			}

			request.NoCreate = access.passwordFile != "" && !yes && cli.StdinIsTerminal(cmd)
			if err := run(); !errors.Is(err, errRepositoryMissing) {
				return err
			}

			question := fmt.Sprintf("%s has no repository; if you expected backups there, the location is wrong. "+
				"Create an empty one?", args[0])
			if err := a.AskConfirmation(cmd, question); err != nil {
				return err
			}

			request.NoCreate = false
			return run()
		},
	}

	access.add(cmd)
	f := cmd.Flags()
	f.BoolVar(&replace, "replace", false, "Replace the cluster's repository with this one; no backup is copied or deleted")
	f.BoolVar(&export, "export", false, "Also store specs, secrets, images and settings; on for a new repository, unless --export=false")
	f.BoolVarP(&yes, "yes", "y", false, "With --password-file, do not prompt before creating a repository")
	return cmd
}

// repositoryFlags say how a repository is opened.
type repositoryFlags struct {
	passwordFile, credentialsFile, keyFile, hostsFile string
	instanceRole                                      bool
}

func (r *repositoryFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&r.passwordFile, "password-file", "", "File with the repository's password (- for stdin)")
	f.StringVar(&r.credentialsFile, "credentials-file", "", "File that sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (- for stdin)")
	f.StringVar(&r.keyFile, "ssh-key", "", "File with the private key for an SFTP server, without a passphrase (- for stdin)")
	f.StringVar(&r.hostsFile, "known-hosts", "", "File with the SFTP server's host keys, as ssh-keyscan prints them")
	f.BoolVar(&r.instanceRole, "instance-role", false, "Let each node use the IAM role of its EC2 instance")
	cmd.MarkFlagsRequiredTogether("ssh-key", "known-hosts")
	cmd.MarkFlagsMutuallyExclusive("credentials-file", "instance-role")
}

// repositoryRequest reads the files that the flags name.
func (a Commands) repositoryRequest(
	cmd *cobra.Command, repository string, r repositoryFlags,
) (api.BackupInitRequest, error) {
	request := api.BackupInitRequest{Repository: repository, InstanceRole: r.instanceRole}
	err := a.readBackupSecrets(&request, cmd.InOrStdin(), r.passwordFile, r.credentialsFile)
	if err == nil {
		err = readSSHFiles(&request, cmd.InOrStdin(), r.keyFile, r.hostsFile)
	}
	return request, err
}

func (a Commands) readBackupSecrets(
	request *api.BackupInitRequest, stdin io.Reader, passwordFile, credentialsFile string,
) error {
	location, err := restic.ParseLocation(request.Repository)
	if err != nil {
		return err
	}
	if passwordFile == "-" && credentialsFile == "-" {
		return errors.New("only one of --password-file and --credentials-file can read stdin")
	}

	if passwordFile != "" {
		if request.Password, err = cli.PromptSecret(passwordFile, stdin, a.Stderr, "Password"); err != nil {
			return fmt.Errorf("--password-file: %w", err)
		}
		if request.Password == "" {
			return fmt.Errorf("--password-file %s: the password is empty", passwordFile)
		}
		if strings.Contains(request.Password, "\x00") {
			return fmt.Errorf("--password-file %s: it has zero bytes, as in UTF-16: save it as UTF-8", passwordFile)
		}
	}

	lookup := os.Getenv
	switch {
	case credentialsFile != "":
		text, err := cli.ReadSecret(credentialsFile, stdin, maxCredentialsFile)
		if err == nil {
			lookup, err = parseS3Credentials(string(textfile.Decode(text)))
		}
		if err != nil {
			return fmt.Errorf("--credentials-file: %w", err)
		}
	case location.IsDirectory() || location.IsSFTP() || request.InstanceRole:
		return nil
	}

	if lookup("AWS_SESSION_TOKEN") != "" {
		return errors.New("AWS_SESSION_TOKEN is set, so the credentials will expire: use the access key of an IAM user, or --instance-role")
	}

	request.AccessKeyID, request.SecretAccessKey = lookup("AWS_ACCESS_KEY_ID"), lookup("AWS_SECRET_ACCESS_KEY")
	return nil
}

func readSSHFiles(request *api.BackupInitRequest, stdin io.Reader, keyFile, hostsFile string) error {
	if keyFile == "" {
		return nil
	}
	key, keyErr := cli.ReadSecret(keyFile, stdin, maxCredentialsFile)
	hosts, hostsErr := cli.ReadSecret(hostsFile, stdin, maxCredentialsFile)
	if err := errors.Join(keyErr, hostsErr); err != nil {
		return err
	}
	clean := func(file []byte) string { // ssh accepts neither CRLF nor the marks of files that were joined
		return strings.NewReplacer("\r", "", "\ufeff", "").Replace(string(textfile.Decode(file)))
	}
	request.SSHKey, request.KnownHosts = strings.TrimSpace(clean(key)), clean(hosts)
	if _, err := ssh.ParseRawPrivateKey([]byte(request.SSHKey)); err != nil {
		return fmt.Errorf("--ssh-key %s: expected a private key without a passphrase: %w", keyFile, err)
	}
	if _, _, _, _, _, err := ssh.ParseKnownHosts([]byte(request.KnownHosts)); err != nil {
		return fmt.Errorf("--known-hosts %s: expected the output of 'ssh-keyscan -p PORT HOST'", hostsFile)
	}
	return nil
}

// parseS3Credentials reads lines of NAME=VALUE, as in an env file or in one profile of ~/.aws/credentials.
func parseS3Credentials(text string) (lookup func(string) string, err error) {
	values := map[string]string{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "export "), "=")
		if name = strings.ToUpper(strings.TrimSpace(name)); name == "AWS_ACCESS_KEY_ID" && values[name] != "" {
			return nil, errors.New("it has several access keys; expected one")
		}
		values[name] = strings.Trim(strings.TrimSpace(value), `"'`)
	}
	if values["AWS_ACCESS_KEY_ID"] == "" || values["AWS_SECRET_ACCESS_KEY"] == "" {
		return nil, errors.New("expected the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…")
	}
	return func(name string) string { return values[name] }, nil
}

func (a Commands) initBackups(ctx context.Context, c *api.Client, request api.BackupInitRequest) error {
	result, err := c.InitBackups(ctx, request)
	if err != nil {
		return err
	}
	if result.Missing {
		return errRepositoryMissing
	}

	var text strings.Builder
	if result.Created {
		fmt.Fprintf(&text, "created a repository in %s\n", result.Repository)
	}

	fmt.Fprintf(&text, "the cluster stores its backups in %s\n", result.Repository)
	if result.Export {
		text.WriteString("it also gets the specs, images and settings, so its password opens the services' secrets\n")
	} else if request.Export != nil {
		text.WriteString("it gets only volumes; exports that it already has stay, and 'restic snapshots --tag file=export.json' lists them\n")
	} else {
		text.WriteString("it gets only volumes; with --export it also gets the specs, images and settings, and its password then opens the services' secrets\n")
	}

	if result.Password != "" {
		fmt.Fprintf(&text, "\nPassword: %s\n\nKeep it outside the cluster. It is not shown again, and without it nobody can read the backups.\n", result.Password)
	} else if result.Created && request.Password == "" {
		text.WriteString("it has the same password as the previous repository\n")
	}

	// The password counts as printed only if the write succeeded.
	if a.Output == "json" {
		err = a.Print(result, nil)
	} else {
		_, err = io.WriteString(a.Stdout, text.String())
	}
	if err == nil {
		err = disk.SyncOutput(a.Stdout)
	}
	if err != nil {
		return err
	}

	for _, note := range result.Notes {
		fmt.Fprintln(a.Stderr, "warning:", note)
	}

	if result.Password == "" {
		return nil
	}

	if err := c.ConfirmBackupPassword(ctx); err != nil {
		fmt.Fprintln(a.Stderr, "warning: repeating this command may print the password again:", err)
	}

	return nil
}
