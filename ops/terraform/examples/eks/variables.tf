variable "name" {
  description = "Name of the Kubernetes cluster and of the Quorate cluster in it, such as prod."
  type        = string

  validation {
    condition     = can(regex("^[a-z]([a-z0-9-]{0,18}[a-z0-9])?$", var.name))
    error_message = "The name must have 1 to 20 small letters, digits and hyphens, and begin with a letter: prod."
  }
}

variable "region" {
  description = "AWS region, such as eu-central-1."
  type        = string
}

variable "image" {
  description = "Quorate image and tag, in a registry reachable from AWS, such as 123456789012.dkr.ecr.eu-central-1.amazonaws.com/quorate:1"
  type        = string

  validation {
    condition     = can(regex("^\\S+:[A-Za-z0-9_][A-Za-z0-9_.-]*$", var.image))
    error_message = "The image needs a tag, such as registry.example/quorate:1, so that an upgrade has another one."
  }
}

variable "admin_cidrs" {
  description = "CIDR blocks allowed to reach the Kubernetes API, including the machine that runs Terraform, such as [\"203.0.113.7/32\"]"
  type        = set(string)

  validation {
    condition     = length(var.admin_cidrs) > 0 && alltrue([for cidr in var.admin_cidrs : can(cidrnetmask(cidr)) && cidr != "0.0.0.0/0"])
    error_message = "Name at least one range of IPv4 addresses, such as 203.0.113.7/32, and never all of them."
  }
}

variable "instance_type" {
  description = "EC2 instance type of the three nodes. The image must match their CPU architecture."
  type        = string
  default     = "t3.medium"
}
