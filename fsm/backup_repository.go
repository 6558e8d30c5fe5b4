package fsm

// maxResticID is the length of the ID of a restic repository or snapshot.
const maxResticID = 64

// BackupRepository is the restic repository in which the cluster stores its backups.
type BackupRepository struct {
	// ID is restic's ID of the repository.
	ID string `json:"id"`
	// Location is a directory, an S3 bucket or an SFTP URL, as restic takes it.
	Location string `json:"location"`
	Region   string `json:"region,omitempty"`
	// Password is sealed; see agent/cluster/pki.
	Password string `json:"password"`
	// Credentials are the sealed S3 or SSH keys. Without them a node uses its instance role.
	Credentials string `json:"credentials,omitempty"`
	// PasswordPending is true until a client confirms that it has printed the generated password.
	PasswordPending bool `json:"password_pending,omitempty"`
	// Export is true if the repository also gets exports, so that its password opens the services' secrets.
	Export bool `json:"export,omitempty" level:"18"`
}
