# The restic repository for the backups of volumes. orchaws finds it through this object, so that
# existing machines get it too. It generates the password and stores it next to the object, which
# keeps it out of the user data, the OpenTofu state and the bucket of the backups.
resource "aws_s3_object" "backup_repository" {
  bucket  = aws_s3_bucket.state["notices"].id
  key     = "backup.repository"
  content = "s3://${aws_s3_bucket.state["backups"].id}?region=${var.region}"

  depends_on = [aws_iam_role_policy.node, aws_s3_bucket_public_access_block.state]
}

output "backups" {
  description = "The restic repository of the volumes' backups, and the command that prints its password."
  value = {
    repository       = "s3:https://s3.amazonaws.com/${aws_s3_bucket.state["backups"].id}"
    password_command = "aws s3 cp --region ${var.region} s3://${aws_s3_bucket.state["notices"].id}/backup.password -"
  }
}
