# The package that a machine installs at first boot: either a local file, uploaded to the
# auto-join ("notices") bucket, or a URL.
locals {
  from_file = var.package_file != ""
  # The fileexists check lets `tofu destroy` work after the file is gone.
  file_sha256 = local.from_file && try(fileexists(var.package_file), false) ? filesha256(var.package_file) : ""

  url          = regex("^(?P<directory>[^?]*/)?(?P<name>[^?]*)(?P<query>.*)$", var.package_url)
  package_name = local.from_file ? basename(var.package_file) : local.url.name
  # S3 reads a + in a path as a space, and the version of an untagged commit contains one.
  package_url = "${local.url.directory == null ? "" : local.url.directory}${replace(local.url.name, "+", "%2B")}${local.url.query}"
}

resource "aws_s3_object" "package" {
  count       = local.from_file ? 1 : 0
  bucket      = aws_s3_bucket.state["notices"].id
  key         = "orch.deb"
  source      = var.package_file
  source_hash = local.file_sha256
  lifecycle {
    precondition {
      condition     = local.file_sha256 != ""
      error_message = "package_file: ${var.package_file} does not exist. Set it to the path of the .deb that 'make package' wrote to dist/, absolute or relative to this directory."
    }
    precondition {
      condition     = contains(["", local.file_sha256], var.package_sha256)
      error_message = "package_sha256: ${var.package_file} has the checksum ${local.file_sha256}. Correct package_sha256, or omit it."
    }
  }
}
