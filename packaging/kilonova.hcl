# Your settings for the Kilonova agent. It reads all *.hcl files of this directory in the order of their
# names, so this file wins over agent.hcl, which 'kilonova init' and 'kilonova join' write.
#
# After a change, as root:
#   kilonova config validate /etc/kilonova
#   systemctl restart kilonova              (guests keep running)
#
# All settings: https://github.com/kilonova-cloud/kilonova/blob/main/website/docs/configuration.md

## The address to listen on. Other agents reach this one at the address of the default route.
#bind_addr = "0.0.0.0"

## trace, debug, info, warn or error. 'journalctl -t kilonova' shows the log.
#log_level = "info"

## The availability zone of this host.
#zone = "nova"

#tls {
#  ## Further names by which users reach this server.
#  names = ["cloud.example.com"]
#}

#client {
#  ## What the machine keeps for itself.
#  reserved {
#    vcpus      = 1
#    memory_mib = 1024
#    disk_gib   = 20
#  }
#
#  volumes {
#    ## The number of hosts that keep each new volume.
#    copies = 2
#  }
#}

#plugin "libvirt" {
#  config {
#    ## kvm refuses to run without KVM, qemu always emulates, auto tries KVM.
#    virt_type = "kvm"
#  }
#}
