variable "package_file" {
  type        = string
  default     = ""
  description = "Path of the package that 'make package' wrote: ../../dist/orch_VERSION_arm64.deb. Give this or package_url."
}

variable "package_url" {
  type        = string
  default     = ""
  description = "URL that the machines download the package from, which may be presigned: https://…/orch_VERSION_arm64.deb. Needs package_sha256."
  validation {
    condition     = can(regex("^[^'\\s]*$", var.package_url))
    error_message = "package_url: write a space as %20 and a quote as %27."
  }
}

variable "package_sha256" {
  type        = string
  default     = ""
  description = "Checksum of the package at package_url, from dist/SHA256SUMS."
  validation {
    condition     = can(regex("^([0-9a-f]{64})?$", var.package_sha256))
    error_message = "package_sha256: give the 64 digits that dist/SHA256SUMS has before the package's name."
  }
}

variable "region" {
  type        = string
  default     = "us-east-1"
  description = "A region with three zones."
}

variable "zones" {
  type        = list(string)
  default     = []
  description = "Availability zones of n1, n2 and n3; by default the first three that offer the size. They cannot change after the first apply."
  validation {
    condition     = contains([0, 3], length(var.zones)) && length(distinct(var.zones)) == length(var.zones)
    error_message = "zones: give three different availability zones, or none."
  }
}

variable "name" {
  type        = string
  default     = "orch"
  description = "What everything is called that this makes."
  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,19}$", var.name))
    error_message = "name: use up to 20 lower-case letters, digits and dashes; buckets are called so too."
  }
}

variable "size" {
  type        = string
  default     = "t4g.small"
  description = "Kind of machine. t4g.micro is the smallest that is of use."
}

variable "check_vcpu_quota" {
  type        = bool
  default     = true
  description = "Stop the plan if the account's vCPU quota is too low for three machines. Needs permission to read Service Quotas."
}

variable "disk_gib" {
  type        = number
  default     = 10
  description = "Disk of each machine: system, images, volumes and the cluster's log."
}

variable "acts" {
  type        = bool
  default     = true
  description = "Run SelfieLessActs; false for machines that are for services of your own alone."
}

variable "database" {
  type        = string
  default     = "db.t4g.micro"
  description = "Kind of machine of the PostgreSQL that acts shares; empty for none, and acts on one machine."
}

variable "database_multi_az" {
  type        = bool
  default     = false
  description = "Keep a standby of the database in a second zone, at twice the price. Without it acts is down while the database's zone is."
}

variable "backup_days" {
  type        = number
  default     = 1
  description = "Days that RDS keeps backups of the database. An account on the Free plan may not keep more than 1."
  validation {
    condition     = contains(range(36), var.backup_days)
    error_message = "backup_days: give a whole number from 1 to 35, or 0 for no backups."
  }
}

variable "ecr_repositories" {
  type        = list(string)
  default     = ["*"]
  description = "ECR repositories that the machines may pull from: names in this account, which may contain *, or ARNs. [] allows none."
}

variable "domain" {
  type        = string
  default     = ""
  description = "Name that shall mean the three machines, for example acts.example.com; needs zone_id."
}

variable "zone_id" {
  type        = string
  default     = ""
  description = "Hosted zone of Route 53 that domain is in."
}

variable "https" {
  type        = bool
  default     = false
  description = "Have Let's Encrypt make certificates for domain; true agrees to its terms, https://letsencrypt.org/repository."
}

variable "moving_addresses" {
  type        = bool
  default     = false
  description = "Two further addresses for clients, which move to another machine within seconds when theirs is lost. On machines that run already install a package that knows them first."
}

variable "ssh_key" {
  type        = string
  default     = ""
  description = "Public key that may log in as admin: ssh-ed25519 …. Only new machines get a changed key."
}

variable "ssh_from" {
  type        = list(string)
  default     = []
  description = "Networks that reach port 22, for example [\"192.0.2.7/32\"]."
}
