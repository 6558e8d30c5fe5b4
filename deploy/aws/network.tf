resource "aws_vpc" "net" {
  cidr_block           = "10.77.0.0/16"
  enable_dns_support   = true
  enable_dns_hostnames = true
}

resource "aws_internet_gateway" "net" {
  vpc_id = aws_vpc.net.id
}

resource "aws_route_table" "net" {
  vpc_id = aws_vpc.net.id
  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.net.id
  }
}

resource "aws_subnet" "node" {
  for_each          = local.nodes
  vpc_id            = aws_vpc.net.id
  availability_zone = try(element(local.zones, each.value), "none")
  cidr_block        = cidrsubnet(aws_vpc.net.cidr_block, 8, each.value)
  lifecycle {
    # The zones are chosen once. Changing a subnet's zone would replace it and its machine.
    ignore_changes = [availability_zone]
    postcondition {
      condition     = length(var.zones) == 0 || self.availability_zone == try(var.zones[each.value], "")
      error_message = "zones: ${each.key} is in ${self.availability_zone} and cannot move. List that zone, omit zones, or run 'tofu destroy' first."
    }
  }
}

resource "aws_route_table_association" "node" {
  for_each       = local.nodes
  subnet_id      = aws_subnet.node[each.key].id
  route_table_id = aws_route_table.net.id
}

# Network interfaces are separate from the instances, so that a replacement keeps the same addresses.
resource "aws_network_interface" "node" {
  for_each        = local.nodes
  subnet_id       = aws_subnet.node[each.key].id
  security_groups = [aws_security_group.node.id]
  # The secondary private address that a floating address is attached to.
  private_ips_count = var.moving_addresses ? 1 : null
}

resource "aws_eip" "node" {
  for_each          = local.nodes
  domain            = "vpc"
  network_interface = aws_network_interface.node[each.key].id
  depends_on        = [aws_internet_gateway.net]
}

resource "aws_security_group" "node" {
  name_prefix = "${var.name}-"
  description = "Port 80 and 443 for the world, all others among the nodes"
  vpc_id      = aws_vpc.net.id
}

resource "aws_vpc_security_group_ingress_rule" "world" {
  for_each          = toset(["80", "443"])
  security_group_id = aws_security_group.node.id
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "tcp"
  from_port         = tonumber(each.key)
  to_port           = tonumber(each.key)
}

resource "aws_vpc_security_group_ingress_rule" "nodes" {
  security_group_id            = aws_security_group.node.id
  referenced_security_group_id = aws_security_group.node.id
  ip_protocol                  = "-1"
}

resource "aws_vpc_security_group_ingress_rule" "ssh" {
  for_each          = toset(var.ssh_from)
  security_group_id = aws_security_group.node.id
  cidr_ipv4         = each.key
  ip_protocol       = "tcp"
  from_port         = 22
  to_port           = 22
}

resource "aws_vpc_security_group_egress_rule" "all" {
  security_group_id = aws_security_group.node.id
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "-1"
}
