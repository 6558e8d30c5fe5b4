# Each run modifies the stack that the first one creates.
variables {
  package_file = "testdata/orch_0.1+abc_arm64.deb"
}

run "first" {}

run "ordinary_changes_replace_no_machine" {
  variables {
    before            = run.first.instances
    ssh_key           = "ssh-ed25519 AAAA"
    ssh_from          = ["192.0.2.7/32"]
    size              = "t4g.medium"
    disk_gib          = 20
    moving_addresses  = true
    database_multi_az = true
    backup_days       = 7
  }
  assert {
    condition     = output.instances == var.before
    error_message = "machines were replaced"
  }
  assert {
    condition     = aws_db_instance.acts[0].multi_az && aws_db_instance.acts[0].backup_retention_period == 7
    error_message = "the database ignores its variables"
  }
}

run "zone_outage_replaces_no_machine" {
  variables {
    before = run.ordinary_changes_replace_no_machine.instances
  }
  override_data {
    target = data.aws_availability_zones.region
    values = { names = ["zone-b", "zone-c"] }
  }
  assert {
    condition     = output.instances == var.before
    error_message = "machines were replaced"
  }
}

run "replaced_machine_gets_the_new_key" {
  variables {
    before  = run.zone_outage_replaces_no_machine.instances
    ssh_key = "ssh-ed25519 BBBB"
  }
  plan_options {
    replace = [aws_instance.node["n2"]]
  }
  assert {
    condition     = aws_instance.node["n2"].key_name == aws_key_pair.admin[0].key_name
    error_message = "the new machine does not have the new key"
  }
  assert {
    condition     = [for name, id in output.instances : name if id != var.before[name]] == ["n2"]
    error_message = "n2 is not the only machine that was replaced"
  }
}

run "another_name" {
  command = plan
  variables {
    name = "other"
  }
  expect_failures = [terraform_data.first_apply]
}

run "another_region" {
  command = plan
  variables {
    region = "eu-west-1"
  }
  expect_failures = [terraform_data.first_apply]
}

run "another_architecture" {
  command = plan
  override_data {
    target = data.aws_ec2_instance_type.size
    values = { supported_architectures = ["x86_64"], default_vcpus = 2, burstable_performance_supported = true }
  }
  expect_failures = [terraform_data.first_apply]
}

run "other_zones" {
  command = plan
  variables {
    zones = ["zone-b", "zone-c", "zone-d"]
  }
  expect_failures = [aws_subnet.node]
}
