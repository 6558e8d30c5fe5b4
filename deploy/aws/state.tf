# The auto-join ("notices") bucket holds the join token, the cluster key and the backup password.
# Snapshots and backups have their own buckets, because anyone who can also read that one can
# decrypt them. The machines write those keys, so `tofu destroy` keeps them with the backups.
resource "aws_s3_bucket" "state" {
  for_each      = toset(["notices", "snapshots", "backups"])
  bucket_prefix = "${var.name}-${each.key}-"
  force_destroy = var.destroy_data
}

resource "aws_s3_bucket_public_access_block" "state" {
  for_each                = aws_s3_bucket.state
  bucket                  = each.value.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

# The instance role. Containers cannot use it: both orchd's firewall rules and the hop limit block
# their access to the instance metadata.
resource "aws_iam_role" "node" {
  name_prefix = "${var.name}-"
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { Service = "ec2.amazonaws.com" }
    }]
  })
}

resource "aws_iam_role_policy" "node" {
  role = aws_iam_role.node.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      {
        Effect   = "Allow"
        Action   = "s3:ListBucket" # without it, S3 reports a missing object as "forbidden"
        Resource = [for b in aws_s3_bucket.state : b.arn]
      },
      {
        Effect   = "Allow"
        Action   = ["s3:GetObject", "s3:PutObject"]
        Resource = [for b in aws_s3_bucket.state : "${b.arn}/*"]
      },
      {
        Effect   = "Allow"
        Action   = "s3:DeleteObject" # old snapshots and backups, and restic's locks
        Resource = [for name in ["snapshots", "backups"] : "${aws_s3_bucket.state[name].arn}/*"]
      },
      {
        Effect   = "Allow"
        Action   = "ec2:DescribeInstances" # cannot be limited to a resource
        Resource = "*"
      },
    ]
  })
}

resource "aws_iam_instance_profile" "node" {
  name_prefix = "${var.name}-"
  role        = aws_iam_role.node.name
}
