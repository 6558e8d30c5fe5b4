output "url" {
  description = "URL to open once a service is running."
  value       = var.domain == "" ? "http://${values(local.public)[0]}/" : "${var.https ? "https" : "http"}://${var.domain}/"
}

output "addresses" {
  description = "Public address of each machine. Every machine serves all services."
  value       = { for name, ip in aws_eip.node : name => ip.public_ip }
}

output "instances" {
  description = "Instance ID of each machine, which is also its node ID."
  value       = { for name, machine in aws_instance.node : name => machine.id }
}

output "public" {
  description = "Addresses for clients, which the domain resolves to."
  value       = values(local.public)
}

output "next" {
  description = "Next steps."
  value       = <<-END
    The machines form a cluster within a few minutes${var.acts ? ", and then run acts" : ""}. With ssh_key and ssh_from set:

      ssh admin@${aws_eip.node["n1"].public_ip}
      sudo orchctl nodes                                   # three nodes, all alive
      sudo orchctl ps

    'systemctl status orchaws' shows what a machine is waiting for.
    ${var.acts && !var.https ? "acts accepts passwords only over HTTPS by default: set domain, zone_id and https." : ""}
  END
}
