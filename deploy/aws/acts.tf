# The acts service, with data that all machines share. The machines read its spec from the
# auto-join ("notices") bucket, because it contains passwords, which must not be in user data.
locals {
  shared = var.acts && var.database != ""
  file   = yamldecode(file("${path.module}/../acts.yaml"))
  # Without a database, the photos share a machine's disk with the system and the Raft log.
  photos_on_disk = var.acts && !local.shared
  disk_limit     = local.photos_on_disk ? { ACTS_MAX_STORAGE = tostring(ceil(var.disk_gib / 2)) } : {}
  own = merge(local.file, {
    hosts = var.domain == "" ? [] : [var.domain]
    env   = merge(local.file.env, local.disk_limit, var.acts_env)
  })
  # db.t4g.micro leaves about 72 connections to clients. That is enough for 14 containers: ten,
  # and those that a rolling update adds or a lost machine leaves behind.
  connections_per_container = 5
  # Derived from an existing secret, so that the module needs no provider other than AWS.
  password = local.shared ? sha256("database ${aws_iam_access_key.photos[0].secret}") : ""
  acts = local.shared ? yamlencode(merge(local.own, {
    volumes = [{ name = "acts-uploads", target = "/data", scope = "node" }] # uploads in progress
    env = merge(local.own.env, {
      ACTS_PHOTOS = "s3://${aws_s3_bucket.photos[0].id}?region=${var.region}"
    })
    secret_env = {
      ACTS_DATABASE         = "postgres://acts:${local.password}@${aws_db_instance.acts[0].endpoint}/acts?sslmode=require&pool_max_conns=${local.connections_per_container}"
      AWS_ACCESS_KEY_ID     = aws_iam_access_key.photos[0].id
      AWS_SECRET_ACCESS_KEY = aws_iam_access_key.photos[0].secret
    }
    })) : yamlencode(merge(local.own, {
    scale = merge(local.own.scale, { max = 1 }) # its data is on one machine
  }))
}

resource "aws_s3_object" "acts" {
  count   = var.acts ? 1 : 0
  bucket  = aws_s3_bucket.state["notices"].id
  key     = "acts.yaml"
  content = local.acts
}

resource "aws_s3_object" "https" {
  count   = var.acts && var.https ? 1 : 0
  bucket  = aws_s3_bucket.state["notices"].id
  key     = "acts.https"
  content = "letsencrypt"
}

resource "aws_db_instance" "acts" {
  count                    = local.shared ? 1 : 0
  identifier_prefix        = "${var.name}-"
  engine                   = "postgres"
  instance_class           = var.database
  allocated_storage        = 20
  storage_type             = "gp3"
  storage_encrypted        = true
  db_name                  = "acts"
  username                 = "acts"
  password                 = local.password
  db_subnet_group_name     = aws_db_subnet_group.acts[0].name
  vpc_security_group_ids   = [aws_security_group.database[0].id]
  multi_az                 = var.database_multi_az
  backup_retention_period  = var.backup_days
  delete_automated_backups = true
  apply_immediately        = true

  # The photos are of no use without the database. The subnet group's name is new for each database.
  skip_final_snapshot       = var.destroy_data
  final_snapshot_identifier = "${aws_db_subnet_group.acts[0].name}-final"

  lifecycle {
    precondition {
      condition     = !strcontains("${var.name}-", "--")
      error_message = "name: RDS does not accept ${var.name}. Use a name without two consecutive dashes or a trailing dash."
    }
  }
}

resource "aws_db_subnet_group" "acts" {
  count       = local.shared ? 1 : 0
  name_prefix = "${var.name}-"
  subnet_ids  = [for s in aws_subnet.node : s.id]
}

resource "aws_security_group" "database" {
  count       = local.shared ? 1 : 0
  name_prefix = "${var.name}-database-"
  description = "PostgreSQL, for the machines alone"
  vpc_id      = aws_vpc.net.id
}

resource "aws_vpc_security_group_ingress_rule" "database" {
  count                        = local.shared ? 1 : 0
  security_group_id            = aws_security_group.database[0].id
  referenced_security_group_id = aws_security_group.node.id
  ip_protocol                  = "tcp"
  from_port                    = 5432
  to_port                      = 5432
}

resource "aws_s3_bucket" "photos" {
  count         = local.shared ? 1 : 0
  bucket_prefix = "${var.name}-photos-"
  force_destroy = var.destroy_data
}

resource "aws_s3_bucket_public_access_block" "photos" {
  count                   = local.shared ? 1 : 0
  bucket                  = aws_s3_bucket.photos[0].id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

# Containers do not get the instance role. acts gets its own access key, for this bucket only.
resource "aws_iam_user" "photos" {
  count         = local.shared ? 1 : 0
  name          = aws_s3_bucket.photos[0].id
  force_destroy = true
}

resource "aws_iam_user_policy" "photos" {
  count = local.shared ? 1 : 0
  user  = aws_iam_user.photos[0].name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      {
        Effect   = "Allow"
        Action   = "s3:ListBucket"
        Resource = aws_s3_bucket.photos[0].arn
      },
      {
        Effect   = "Allow"
        Action   = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]
        Resource = "${aws_s3_bucket.photos[0].arn}/*"
      },
    ]
  })
}

resource "aws_iam_access_key" "photos" {
  count = local.shared ? 1 : 0
  user  = aws_iam_user.photos[0].name
}
