<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Kilonova live migration</short>
  <description>libvirt and QEMU between Kilonova hosts.</description>
  <port port="16514" protocol="tcp"/>
  <port port="49152-49215" protocol="tcp"/>
</service>
