# The package that a machine installs at its first boot: a local file, which goes through the
# bucket of notices, or a URL.
locals {
  from_file = var.package_file != ""
  # fileexists: `tofu destroy` must work after the file is gone.
  file_sha256 = local.from_file && try(fileexists(var.package_file), false) ? filesha256(var.package_file) : ""

  url          = regex("^(?P<directory>[^?]*/)?(?P<name>[^?]*)(?P<query>.*)$", var.package_url)
  package_name = local.from_file ? basename(var.package_file) : local.url.name
  # S3 reads a + in a path as a space, and the version of an untagged commit has one.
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
      error_message = "package_file: ${var.package_file} does not exist. Give the path of the .deb that 'make package' wrote to dist/, absolute or relative to this directory."
    }
    precondition {
      condition     = contains(["", local.file_sha256], var.package_sha256)
      error_message = "package_sha256: ${var.package_file} has the checksum ${local.file_sha256}. Correct package_sha256, or leave it out."
    }
  }
}
