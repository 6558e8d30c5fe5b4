run "local_file" {
  variables {
    package_file = "testdata/orch_0.1+abc_arm64.deb"
  }
  assert {
    condition     = aws_s3_object.package[0].source == var.package_file && strcontains(aws_instance.node["n1"].user_data, "'s3://${aws_s3_bucket.state["notices"].id}/${aws_s3_object.package[0].key}'")
    error_message = "the machines do not fetch the uploaded file"
  }
  assert {
    condition     = strcontains(aws_instance.node["n1"].user_data, filesha256(var.package_file))
    error_message = "the machines do not verify the file's checksum"
  }
}

run "missing_file" {
  command = plan
  variables {
    package_file = "testdata/missing_arm64.deb"
  }
  expect_failures = [aws_s3_object.package]
}

run "file_with_wrong_checksum" {
  command = plan
  variables {
    package_file   = "testdata/orch_0.1+abc_arm64.deb"
    package_sha256 = "0000000000000000000000000000000000000000000000000000000000000000"
  }
  expect_failures = [aws_s3_object.package]
}

run "no_package" {
  command         = plan
  expect_failures = [aws_instance.node]
}

run "url_without_checksum" {
  command = plan
  variables {
    package_url = "https://example.com/orch_1_arm64.deb"
  }
  expect_failures = [aws_instance.node]
}

run "presigned_url_with_plus" {
  variables {
    package_url    = "https://example.com/a+b/orch_0.1+abc_arm64.deb?X-Amz-Credential=a/b&X-Amz-Signature=c+d"
    package_sha256 = "0000000000000000000000000000000000000000000000000000000000000000"
  }
  plan_options {
    replace = [aws_instance.node["n1"]]
  }
  assert {
    condition     = strcontains(aws_instance.node["n1"].user_data, "'https://example.com/a+b/orch_0.1%2Babc_arm64.deb?X-Amz-Credential=a/b&X-Amz-Signature=c+d'")
    error_message = "the + in the file's name is not escaped, or the rest of the URL has changed"
  }
}
