variable "image" { default = "shop-41" }
job "shop" {
  group "web" {
    count  = 4
    flavor = "m1.small"
    image  = var.image
    network "private" { security_groups = ["web"] }
    spread "zone" {}
    check "ready" {
      port = 80
      path = "/ready"
    }
    budget {
      max_unavailable = 0
      max_surge       = 2
    }
    update { canary = 1 }
  }
}
