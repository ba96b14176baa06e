variable "name" {
  description = "Name of the cluster, unique in the account and region."
  type        = string

  validation {
    condition     = can(regex("^[a-z]([a-z0-9-]{0,18}[a-z0-9])?$", var.name))
    error_message = "The name must have 1 to 20 small letters, digits and hyphens, and begin with a letter: prod."
  }

  validation {
    condition     = !startswith(var.name, "internal")
    error_message = "AWS refuses load balancers whose names begin with internal."
  }
}

variable "members" {
  description = <<-EOT
    Map of member IDs to zone numbers: {n1 = 1, n2 = 2, n3 = 3}. Never reuse an ID: replace a member that was removed,
    or has lost its volume, with a new one.
  EOT
  type        = map(number)

  validation {
    condition     = alltrue([for id in keys(var.members) : can(regex("^n[1-9][0-9]{0,2}$", id))])
    error_message = "IDs of members are n1, n2 and so on, up to n999."
  }

  validation {
    condition     = alltrue([for zone in values(var.members) : contains([1, 2, 3], zone)])
    error_message = "The zones are 1, 2 and 3."
  }

  validation {
    condition     = contains([1, 3, 5, 7], length(var.members))
    error_message = "A cluster has 3, 5 or 7 members, or 1 to try it. One more than an odd number would not survive more failures."
  }

  validation {
    condition = length(var.members) == 1 || alltrue([
      for zone in [1, 2, 3] : 2 * length([for each in values(var.members) : each if each == zone]) < length(var.members)
    ])
    error_message = "A majority of the members is in one zone. Spread them, so that the cluster survives its loss."
  }
}

variable "network" {
  description = "Network for the members: the `network` module's `network` output, or your own in the same shape."
  type = object({
    vpc         = string
    cidr        = string
    s3_endpoint = string # a gateway endpoint
    subnets     = map(object({ id = string, zone = string }))
  })
}

variable "client_cidrs" {
  description = "CIDR blocks allowed to connect as clients; empty for the network's own."
  type        = set(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.client_cidrs : can(cidrnetmask(cidr)) && cidr != "0.0.0.0/0"])
    error_message = "Clients have ranges of IPv4 addresses, such as 10.72.0.0/16, and never all of them."
  }
}

variable "clients" {
  description = <<-EOT
    Authorized clients: {ann = {key = "PUBLIC KEY", roles = ["client", "admin"]}}. `quorate keys generate` creates a
    key. Members pick up changes within minutes.
  EOT
  type = map(object({
    key   = string
    roles = optional(set(string), ["client"])
  }))
  default = {}

  validation {
    condition     = alltrue([for name in keys(var.clients) : can(regex("^[A-Za-z0-9_.-]{1,64}$", name))])
    error_message = "Names of clients have up to 64 letters, digits, dots, hyphens and underscores."
  }

  validation {
    condition     = alltrue([for client in values(var.clients) : length(client.key) == 40])
    error_message = "A public key has 40 characters. `quorate keys generate FILE` creates a key and prints it."
  }

  validation {
    condition = alltrue([
      for client in values(var.clients) :
      length(client.roles) > 0 && length(setsubtract(client.roles, ["reader", "client", "admin"])) == 0
    ])
    error_message = "The roles of clients are reader, client and admin."
  }
}

variable "instance_type" {
  description = "EC2 instance type. A member uses one CPU and holds all data in memory; the default quota needs 2 GiB. Running instances keep their type until they are replaced."
  type        = string
  default     = "t4g.small"
}

variable "state_machine" {
  description = "A custom state machine: its class as MODULE:CLASS, and the directory of the Python project that contains it, absolute or relative to ops/terraform. Null for the key-value store."
  type        = object({ class = string, project = string })
  default     = null

  validation {
    condition     = var.state_machine == null || can(regex("^[A-Za-z_][\\w.]*:[A-Za-z_][\\w.]*$", var.state_machine.class))
    error_message = "The class must have the form MODULE:CLASS, such as bank:Bank."
  }

  validation {
    condition     = var.state_machine == null || try(fileexists("${var.state_machine.project}/pyproject.toml"), false)
    error_message = "The project must be a directory with a pyproject.toml. A relative path starts at ops/terraform."
  }
}

variable "volume_gb" {
  description = "Size of each member's volume in GiB. It can grow, but not shrink."
  type        = number
  default     = 20

  validation {
    condition     = var.volume_gb >= 4 && var.volume_gb <= 16384 && floor(var.volume_gb) == var.volume_gb
    error_message = "A volume has 4 to 16384 GiB."
  }
}

variable "backup_days" {
  description = "Backup retention, in days. The latest backup never expires."
  type        = number
  default     = 30

  validation {
    condition     = var.backup_days >= 1 && floor(var.backup_days) == var.backup_days
    error_message = "Backups are kept for a day at least."
  }
}

variable "log_group" {
  description = "CloudWatch log group for the members."
  type = object({
    name = string
    arn  = string
  })
}

variable "alarm_topics" {
  description = "ARNs of the SNS topics to notify when backups stop."
  type        = list(string)
  default     = []
}

variable "metrics" {
  description = "CloudWatch namespace for the metrics of the members, and the metrics to send, in the format of `statsd-metrics`."
  type = object({
    namespace = string
    names     = set(string)
  })
}
