variable "name" {
  description = "Name of the cluster."
  type        = string
}

variable "members" {
  description = "Number of members."
  type        = number
}

variable "volume_gb" {
  description = "Size of each member's volume in GiB."
  type        = number
}

variable "log_days" {
  description = "Log retention, in days."
  type        = number
  default     = 30

  validation {
    condition     = contains([1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288, 3653], var.log_days)
    error_message = "CloudWatch keeps logs for 1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365 or 400 days, or some numbers of years."
  }
}

variable "alarm_email" {
  description = "Email address for alarms; null for none. AWS first sends it a confirmation request."
  type        = string
  default     = null

  validation {
    condition     = var.alarm_email == null || can(regex("^[^@\\s]+@[^@\\s]+$", var.alarm_email))
    error_message = "This is not an e-mail address."
  }
}
