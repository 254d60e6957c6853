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

    # A slot is available when its guest runs, and has passed its checks for min_healthy_time.
    # check "ready" { port = 80 }

    # An update adds one extra slot, so that the group never has fewer than its count.
    budget {
      max_unavailable = 0
      max_surge       = 1
    }
    update { min_healthy_time = "2s" }
  }
}
