# Sums the orders of a day: each night, and for `kilonova job dispatch -meta day=tuesday report`.
job "report" {
  type = "batch"
  periodic { cron = "30 2 * * *" }
  parameterized { defaults = { day = "monday" } }
  group "sum" {
    flavor  = "m1.tiny"
    image   = "kilonova-guest"
    command = ["awk", "-F,", "-f", "/srv/sum.awk", "/srv/orders.csv"]
    file "/srv/orders.csv" { content = "monday,12\nmonday,30\ntuesday,7\n" }
    file "/srv/sum.awk" {
      content = <<-EOT
        $1 == ENVIRON["KILONOVA_PARAM_DAY"] { orders++; sum += $2 }
        END { printf "%d orders, %d in all\n", orders, sum; exit orders == 0 }
      EOT
    }
    network "private" {}
    batch { timeout = "2h" }
  }
}
