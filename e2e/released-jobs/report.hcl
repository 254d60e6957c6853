job "report" {
  type = "batch"
  periodic { cron = "30 2 * * *" }
  parameterized { defaults = { day = "yesterday" } }
  group "sum" {
    flavor    = "m1.medium"
    image     = "reports"
    user_data = "#!/bin/sh\nsum-orders\npoweroff\n"
    network "private" {}
    batch { timeout = "2h" }
  }
}
