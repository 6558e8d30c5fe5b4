package machines_test

// offerBackupRepository does what deploy/aws/backups.tf does, to machines that are running.
func (s *scenario) offerBackupRepository() {
	s.t.Helper()
	s.runOn(s.Machines[0], `s3="aws s3 --region us-east-1 --endpoint-url $AWS_ENDPOINT_URL_S3"
$s3 mb s3://lab-backups
echo "s3://lab-backups?region=us-east-1&endpoint=$AWS_ENDPOINT_URL_S3" | $s3 cp - s3://lab-notices/backup.repository`)
}

// checkBackupRepository waits for orchaws to set up the repository, and opens it without the
// cluster, with the password from the bucket.
func (s *scenario) checkBackupRepository() {
	s.t.Helper()
	s.waitFor(func() error {
		_, err := s.Machines[0].Exec(s.ctx, "orchctl backup status | grep lab-backups")
		return err
	})
	s.runOn(s.Machines[0], exportAccessKeys+`
export RESTIC_PASSWORD_COMMAND="aws s3 --region us-east-1 --endpoint-url $AWS_ENDPOINT_URL_S3 cp s3://lab-notices/backup.password -"
restic --no-cache -r "s3:$AWS_ENDPOINT_URL_S3/lab-backups" cat config`)
}
