job "pg" {
  group "db" {
    count    = 3
    flavor   = "m1.large"
    image    = "postgres-17"
    metadata = { node = "{{slot.index}}", peers = "pg-db-0,pg-db-1,pg-db-2" }
    network "private" { security_groups = ["db"] }
    volume "data" {
      size = 100
      type = "double"
    }
    spread "host" { max = 1 }
    check "sql" { port = 5432 }
    repair { unhealthy_after = "0s" }
  }
}
