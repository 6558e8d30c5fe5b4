# These checks stop a plan before anything is created or destroyed.

# Records the values of the first apply. Changing any of them would replace all machines at once,
# or the buckets and the database.
resource "terraform_data" "first_apply" {
  input = { name = var.name, region = var.region, arch = local.arch }
  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input.name == var.name
      error_message = "name: changing ${self.input.name} to ${var.name} would delete the buckets and the database. Keep the name, or run 'tofu destroy' with it first."
    }
    postcondition {
      condition     = self.input.region == var.region
      error_message = "region: changing ${self.input.region} to ${var.region} would replace all machines and their data. Keep the region, or run 'tofu destroy' with it first."
    }
    postcondition {
      condition     = self.input.arch == local.arch
      error_message = "size: ${var.size} is ${local.arch} and the machines are ${self.input.arch}, so all of them would be replaced with their disks. Choose an ${self.input.arch} size, or run 'tofu destroy' first."
    }
  }
}

locals {
  vcpus = length(local.nodes) * data.aws_ec2_instance_type.size.default_vcpus
  # Other families, such as those with a GPU, have quotas of their own.
  standard_family = can(regex("^([acdhimrtz]|im|is)[0-9]", var.size))
}

# A new account is limited to 5 vCPUs. It would get two machines, which would wait forever for the third.
data "aws_servicequotas_service_quota" "vcpus" {
  count        = var.check_vcpu_quota && local.standard_family ? 1 : 0
  service_code = "ec2"
  quota_code   = "L-1216C47A" # Running On-Demand Standard instances
  lifecycle {
    postcondition {
      condition     = self.value >= local.vcpus
      error_message = <<-END
        size: three ${var.size} need ${local.vcpus} vCPUs, and this account may run ${self.value} in ${var.region}. Request more, and apply again when AWS has granted it:

          aws service-quotas request-service-quota-increase --region ${var.region} --service-code ec2 --quota-code L-1216C47A --desired-value ${local.vcpus}

        On a paid plan, you can instead choose a size with one vCPU, such as ${local.arch == "arm64" ? "c6g.medium" : "c7a.medium"}. The Free plan refuses those.
        check_vcpu_quota = false skips this check.
      END
    }
  }
}
