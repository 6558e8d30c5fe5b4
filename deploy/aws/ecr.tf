# orchd has Amazon's credential helper built in, and logs in to ECR with the instance role.
data "aws_caller_identity" "account" {}

resource "aws_iam_role_policy" "ecr" {
  count = length(var.ecr_repositories) > 0 ? 1 : 0
  role  = aws_iam_role.node.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      {
        Effect   = "Allow"
        Action   = "ecr:GetAuthorizationToken" # cannot be limited to a resource
        Resource = "*"
      },
      {
        Effect   = "Allow"
        Action   = ["ecr:BatchCheckLayerAvailability", "ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"]
        Resource = [for r in var.ecr_repositories : startswith(r, "arn:") ? r : "arn:aws:ecr:*:${data.aws_caller_identity.account.account_id}:repository/${r}"]
      },
    ]
  })
}
