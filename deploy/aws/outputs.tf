output "url" {
  description = "What to open, once a service runs."
  value       = var.domain == "" ? "http://${values(local.public)[0]}/" : "${var.https ? "https" : "http"}://${var.domain}/"
}

output "addresses" {
  description = "Public address of each machine; every one answers for all."
  value       = { for name, ip in aws_eip.node : name => ip.public_ip }
}

output "instances" {
  description = "Instance ID of each machine, which is also the name of its node."
  value       = { for name, machine in aws_instance.node : name => machine.id }
}

output "public" {
  description = "What clients are given: the addresses that the name means."
  value       = values(local.public)
}

output "next" {
  description = "What to type next."
  value       = <<-END
    The machines make their cluster within some minutes${var.acts ? ", and then run acts" : ""}. With ssh_key and ssh_from set:

      ssh admin@${aws_eip.node["n1"].public_ip}
      sudo orchctl nodes                                   # three, alive
      sudo orchctl ps

    'systemctl status orchaws' says what a machine waits for.
  END
}
