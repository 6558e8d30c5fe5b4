# Route 53 stops returning an address after its machine has been unresponsive for half a minute.
resource "aws_route53_health_check" "node" {
  for_each          = var.domain == "" ? {} : local.public
  ip_address        = each.value
  type              = "HTTP"
  port              = 80
  resource_path     = "/-/alive"
  request_interval  = 10
  failure_threshold = 3
  tags              = { Name = "${var.name}-${each.key}" }
}

resource "aws_route53_record" "node" {
  for_each                         = aws_route53_health_check.node
  zone_id                          = var.zone_id
  name                             = var.domain
  type                             = "A"
  ttl                              = 30
  records                          = [local.public[each.key]]
  set_identifier                   = each.key
  multivalue_answer_routing_policy = true
  health_check_id                  = each.value.id
}
