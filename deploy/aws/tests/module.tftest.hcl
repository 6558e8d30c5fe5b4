variables {
  package_url    = "https://example.com/orch_1.0.0_arm64.deb"
  package_sha256 = "0000000000000000000000000000000000000000000000000000000000000000"
}

run "three_machines" {
  assert {
    condition     = length(distinct([for s in aws_subnet.node : s.availability_zone])) == 3
    error_message = "the machines are not in three zones"
  }
  assert {
    condition     = length(distinct([for i in aws_instance.node : i.user_data])) == 1
    error_message = "the machines have different user data"
  }
  assert {
    condition     = alltrue([for i in aws_instance.node : i.metadata_options[0].http_tokens == "required" && i.root_block_device[0].encrypted])
    error_message = "metadata does not require tokens, or disks are not encrypted"
  }
  assert {
    condition     = length(aws_route53_record.node) == 0 && output.url == "http://${output.addresses["n1"]}/"
    error_message = "DNS records exist, although no domain was set"
  }
}

run "burstable_machines_are_not_throttled" {
  command = plan
  assert {
    condition     = alltrue([for i in aws_instance.node : i.credit_specification[0].cpu_credits == "unlimited"])
    error_message = "the machines do not have unlimited CPU credits"
  }
}

run "other_machines_have_no_credits" {
  command = plan
  override_data {
    target = data.aws_ec2_instance_type.size
    values = { supported_architectures = ["arm64"], default_vcpus = 2, burstable_performance_supported = false }
  }
  assert {
    condition     = alltrue([for i in aws_instance.node : length(i.credit_specification) == 0])
    error_message = "CPU credits are set for a type that has none"
  }
}

run "acts_with_shared_data" {
  assert {
    condition     = yamldecode(aws_s3_object.acts[0].content).volumes[0].scope == "node" && startswith(yamldecode(aws_s3_object.acts[0].content).env.ACTS_PHOTOS, "s3://")
    error_message = "acts keeps its data on the machines"
  }
  assert {
    condition     = strcontains(yamldecode(aws_s3_object.acts[0].content).secret_env.ACTS_DATABASE, "${aws_db_instance.acts[0].password}@") && aws_db_instance.acts[0].storage_encrypted
    error_message = "acts has no database, or its database is not encrypted"
  }
  assert {
    condition     = yamldecode(aws_s3_object.acts[0].content).env.ACTS_ACCOUNTS == "true" && yamldecode(aws_s3_object.acts[0].content).env.ACTS_STRICT_IMAGES == "true"
    error_message = "accounts or strict image checks are not enabled"
  }
}

run "acts_on_one_machine" {
  variables {
    database = ""
  }
  assert {
    condition     = yamldecode(aws_s3_object.acts[0].content).scale.max == 1 && yamldecode(aws_s3_object.acts[0].content).volumes[0].scope == "cluster" && length(aws_db_instance.acts) + length(aws_s3_bucket.photos) + length(aws_iam_user.photos) == 0
    error_message = "without a database, acts must have one replica with a cluster volume"
  }
  assert {
    condition     = yamldecode(aws_s3_object.acts[0].content).env.ACTS_ACCOUNTS == "true" && yamldecode(aws_s3_object.acts[0].content).env.ACTS_STRICT_IMAGES == "true"
    error_message = "accounts or strict image checks are not enabled"
  }
}

run "without_acts" {
  variables {
    acts = false
  }
  assert {
    condition     = length(aws_s3_object.acts) + length(aws_db_instance.acts) + length(aws_s3_bucket.photos) == 0
    error_message = "acts resources exist, although acts = false"
  }
}

run "with_domain" {
  variables {
    domain  = "acts.example.com"
    zone_id = "Z1"
    ssh_key = "ssh-ed25519 AAAA"
    https   = true
  }
  assert {
    condition     = toset(flatten([for r in aws_route53_record.node : r.records])) == toset(values(output.addresses)) && output.url == "https://acts.example.com/"
    error_message = "the domain does not resolve to the three machines"
  }
  assert {
    condition     = yamldecode(aws_s3_object.acts[0].content).hosts == ["acts.example.com"]
    error_message = "acts is not restricted to the domain"
  }
}

run "with_moving_addresses" {
  variables {
    domain           = "acts.example.com"
    zone_id          = "Z1"
    moving_addresses = true
  }
  assert {
    condition     = toset(flatten([for r in aws_route53_record.node : r.records])) == toset([for a in aws_eip.moving : a.public_ip]) && length(aws_eip.moving) == 2
    error_message = "the domain does not resolve to the floating addresses"
  }
  assert {
    condition     = alltrue([for i in aws_network_interface.node : i.private_ips_count == 1]) && length(aws_iam_role_policy.moving) == 1
    error_message = "the machines lack a secondary private address, or permission to move addresses"
  }
}

run "package_for_another_architecture" {
  command = plan
  variables {
    package_url = "https://example.com/orch_1.0.0_amd64.deb"
  }
  expect_failures = [aws_instance.node]
}

run "https_without_domain" {
  command = plan
  variables {
    https = true
  }
  expect_failures = [aws_instance.node]
}

run "domain_without_zone" {
  command = plan
  variables {
    domain = "acts.example.com"
  }
  expect_failures = [aws_instance.node]
}
