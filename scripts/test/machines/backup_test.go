package machines_test

import (
	"strings"

	"orch/scripts/test/machines"
)

// exportAccessKeys gives a shell the keys of cloud/metadata.go.
const exportAccessKeys = "export AWS_ACCESS_KEY_ID=ASIALAB AWS_SECRET_ACCESS_KEY=a-secret-of-the-lab"

// useAccessKeys replaces the instance role with those keys.
const useAccessKeys = exportAccessKeys + `
orchctl backup init "s3://lab-backups?region=us-east-1&endpoint=$AWS_ENDPOINT_URL_S3"`

// restoreBackup stores the volume with the special files in the repository, and restores it on a
// machine. That takes the units of the watchdog and of the restore helper.
func (s *scenario) restoreBackup(m *machines.Machine) {
	s.t.Helper()
	s.runOn(m, useAccessKeys)
	s.runOn(m, strings.Replace(applyStore, "target: /data", "target: /data, backup: {every: 24h}", 1))
	s.runOn(m, `orchctl volume backup store --wait 5m
id=$(orchctl volume backups store | awk 'NR == 3 { print $1 }')
orchctl volume restore store --from $id --as restored --node `+m.Instance+` --wait 5m`)
	s.expectOutput(m, strings.Replace(listSpecialFiles, "volumes/store", "volumes/restored", 1), specialFiles)
	s.runOn(m, "orchctl volume rm restored --yes")

	s.runOn(m, `password=$(aws s3 --region us-east-1 --endpoint-url $AWS_ENDPOINT_URL_S3 cp s3://lab-notices/backup.password -)
{ journalctl; orchctl events; orchctl backup status -o json 2>&1 || true; orchctl volume ls -o json; } >/tmp/shown
if grep -rlF -e a-secret-of-the-lab -e "$password" /tmp/shown /var/lib/orchd; then exit 1; fi
if grep 'systemd did not start the watchdog' /tmp/shown; then exit 1; fi`)
}
