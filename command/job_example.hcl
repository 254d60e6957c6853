# Run this job with `kilonova job run FILE`, and watch it with `kilonova job status example`.

variable "image" {
  description = "One of `kilonova image list`; set it with -var image=NAME"
  default     = "kilonova-guest"
}

job "example" {
  # A group has numbered slots, here example-web-0 and example-web-1. Each keeps its name and its
  # address, and gets a new instance if it loses the old one.
  group "web" {
    count  = 2
    flavor = "m1.tiny"
    image  = var.image
    # key  = "mine"

    metadata = { node = "{{slot.index}}" }

    network "private" {
      security_groups = ["default"]
    }
  }
}
