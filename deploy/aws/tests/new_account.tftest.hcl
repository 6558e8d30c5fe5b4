variables {
  package_file = "testdata/orch_0.1+abc_arm64.deb"
}

run "default_quota_stops_the_plan" {
  command = plan
  override_data {
    target = data.aws_servicequotas_service_quota.vcpus
    values = { value = 5 }
  }
  expect_failures = [data.aws_servicequotas_service_quota.vcpus]
}

run "quota_check_can_be_skipped" {
  command = plan
  variables {
    check_vcpu_quota = false
  }
  override_data {
    target = data.aws_servicequotas_service_quota.vcpus
    values = { value = 5 }
  }
}

run "size_in_two_zones" {
  command = plan
  override_data {
    target = data.aws_ec2_instance_type_offerings.size
    values = { locations = ["zone-a", "zone-b"] }
  }
  expect_failures = [aws_instance.node]
}

run "name_that_rds_rejects" {
  command = plan
  variables {
    name = "orch-"
  }
  expect_failures = [aws_db_instance.acts]
}

run "one_vcpu_fits_the_default_quota" {
  variables {
    size  = "c6g.medium"
    zones = ["zone-d", "zone-a", "zone-b"]
  }
  override_data {
    target = data.aws_ec2_instance_type.size
    values = { supported_architectures = ["arm64"], default_vcpus = 1, burstable_performance_supported = true }
  }
  override_data {
    target = data.aws_servicequotas_service_quota.vcpus
    values = { value = 5 }
  }
  assert {
    condition     = aws_db_instance.acts[0].backup_retention_period == 1 && !aws_db_instance.acts[0].multi_az
    error_message = "the Free plan does not allow this database"
  }
  assert {
    condition     = aws_subnet.node["n1"].availability_zone == "zone-d"
    error_message = "zones is ignored"
  }
  assert {
    condition     = jsondecode(aws_iam_role_policy.ecr[0].policy).Statement[1].Resource == ["arn:aws:ecr:*:${data.aws_caller_identity.account.account_id}:repository/*"]
    error_message = "the machines may not pull from the account's ECR repositories"
  }
}
