# A service with data: it keeps what is posted to /cgi-bin/notes on a volume, which outlives its instance.
job "notes" {
  group "store" {
    flavor  = "m1.tiny"
    image   = "kilonova-guest"
    command = <<-EOT
      set -e
      findfs LABEL=notes || mke2fs -L notes /dev/vdb
      mkdir -p /data
      grep -q ' /data ' /proc/mounts || mount -t ext4 /dev/vdb /data
      echo "started at $(date)" >>/data/notes
      cat /data/notes
      exec httpd -f -p 8080 -h /srv
    EOT
    file "/srv/cgi-bin/notes" {
      mode    = "0755"
      content = <<-EOT
        #!/bin/sh
        [ "$REQUEST_METHOD" != POST ] || { head -c "$CONTENT_LENGTH" && echo && sync; } >>/data/notes
        printf 'Content-Type: text/plain\r\n\r\n'
        cat /data/notes
      EOT
    }
    network "private" {}
    volume "data" { size = 1 }
    check "notes" {
      port = 8080
      path = "/cgi-bin/notes"
    }
    repair { unhealthy_after = "0s" }
  }
}
