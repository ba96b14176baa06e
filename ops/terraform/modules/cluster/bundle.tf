# Python, Quorate from this checkout, and any custom state machine, packed here and installed by the instances.
# The bundle is rebuilt when a source file changes. Running instances keep what they have installed.

locals {
  checkout = "${path.module}/../../../.."
  packer   = "${path.module}/../../bundle.py"
  packed   = "${path.root}/.terraform/quorate-${local.architecture}.tar"

  sources = concat(
    [local.packer],
    [for name in ["pyproject.toml", "setup.cfg", "setup.py"] : "${local.checkout}/${name}"],
    flatten([
      for package in ["actors", "micro", "quorate", "raft", "transport_sim", "transport_zmq"] : [
        for name in fileset("${local.checkout}/${package}", "**/*.{py,html,css,js,svg}") : "${local.checkout}/${package}/${name}"
      ]
    ]),
    local.project_sources,
  )

  # Without hidden files and build products, which change while the project does not.
  project_sources = var.state_machine == null ? [] : [
    for name in fileset(var.state_machine.project, "**") : "${var.state_machine.project}/${name}"
    if !can(regex("(^|/)(\\.|__pycache__/)|\\.egg-info/|\\.tfstate|^(build|dist|venv)/", name))
  ]

  bundle = {
    url    = "https://${aws_s3_bucket.this.bucket_regional_domain_name}/${aws_s3_object.bundle.key}"
    sha256 = terraform_data.bundle_sha256.output
  }
}

resource "terraform_data" "bundle" {
  triggers_replace = [local.architecture, var.state_machine, sha256(join("", [for source in local.sources : filesha256(source)]))]

  provisioner "local-exec" {
    command = "python3 \"$PACKER\" --architecture \"$ARCHITECTURE\" --project=\"$PROJECT\" --machine=\"$MACHINE\" \"$PACKED\""
    environment = {
      PACKER       = local.packer
      ARCHITECTURE = local.architecture
      PROJECT      = var.state_machine == null ? "" : var.state_machine.project
      MACHINE      = var.state_machine == null ? "" : var.state_machine.class
      PACKED       = local.packed
    }
  }
}

# Remembers what was packed: later the archive may be gone, or somebody applies on another machine.
resource "terraform_data" "bundle_sha256" {
  triggers_replace = terraform_data.bundle.id
  input            = try(filesha256(terraform_data.bundle.id == "" ? "" : local.packed), "")

  lifecycle {
    ignore_changes = [input]
  }
}

resource "aws_s3_object" "bundle" {
  bucket                 = aws_s3_bucket.this.bucket
  key                    = "bundles/${terraform_data.bundle_sha256.output}.tar"
  source                 = local.packed
  server_side_encryption = "AES256" # machines read it without credentials, so not by the key of the cluster

  lifecycle {
    ignore_changes = [source]
  }
}
