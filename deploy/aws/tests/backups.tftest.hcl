variables {
  package_url    = "https://example.com/orch_1.0.0_arm64.deb"
  package_sha256 = "0000000000000000000000000000000000000000000000000000000000000000"
}

run "backup_repository" {
  assert {
    condition     = aws_s3_object.backup_repository.bucket == aws_s3_bucket.state["notices"].id && startswith(aws_s3_object.backup_repository.content, "s3://${aws_s3_bucket.state["backups"].id}?region=")
    error_message = "the machines cannot find the repository"
  }
  assert {
    condition     = aws_s3_bucket_public_access_block.state["backups"].restrict_public_buckets
    error_message = "the backups can be made public"
  }
  assert {
    condition = toset(flatten([for s in jsondecode(aws_iam_role_policy.node.policy).Statement : s.Resource if contains(flatten([s.Action]), "s3:DeleteObject")])) == toset([
      "${aws_s3_bucket.state["snapshots"].arn}/*", "${aws_s3_bucket.state["backups"].arn}/*",
    ])
    error_message = "the machines cannot prune backups, or can delete the password"
  }
}
