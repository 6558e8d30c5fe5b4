# Two floating addresses, which the cluster's leader assigns to machines that are serving
# requests. Each machine also keeps its own address for outbound traffic.
resource "aws_eip" "moving" {
  for_each   = toset(var.moving_addresses ? ["a1", "a2"] : [])
  domain     = "vpc"
  tags       = { Name = "${var.name}-${each.key}", orch-moves = aws_s3_bucket.state["notices"].id }
  depends_on = [aws_internet_gateway.net]
}

locals {
  # The addresses that clients connect to.
  public = var.moving_addresses ? tomap({ for name, ip in aws_eip.moving : name => ip.public_ip }) : tomap({ for name, ip in aws_eip.node : name => ip.public_ip })
  ec2    = split(":network-interface/", aws_network_interface.node["n1"].arn)[0]
}

resource "aws_iam_role_policy" "moving" {
  count = var.moving_addresses ? 1 : 0
  role  = aws_iam_role.node.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      {
        Effect   = "Allow"
        Action   = "ec2:DescribeAddresses" # cannot be limited to a resource
        Resource = "*"
      },
      {
        Effect   = "Allow"
        Action   = "ec2:AssociateAddress" # only these addresses, with any machine
        Resource = concat([for ip in aws_eip.moving : "${local.ec2}:elastic-ip/${ip.id}"], ["${local.ec2}:network-interface/*", "${local.ec2}:instance/*"])
      },
    ]
  })
}
