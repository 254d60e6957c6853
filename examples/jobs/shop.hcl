# A web server on two slots. Another offer reaches one of them, and waits for `kilonova job promote shop`.
variable "offer" { default = "apples" }

job "shop" {
  group "web" {
    count   = 2
    flavor  = "m1.tiny"
    image   = "kilonova-guest"
    command = "httpd -f -v -p 8080 -h /srv"
    file "/srv/index.html" { content = "<h1>Today: ${var.offer}</h1>\n" }
    network "private" {}
    spread "host" {}
    check "page" {
      port = 8080
      path = "/index.html"
    }
    update { canary = 1 }
  }
}
