<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Kilonova host</short>
  <description>VXLAN and volumes between Kilonova hosts.</description>
  <port port="4789" protocol="udp"/>
  <port port="20000-24999" protocol="tcp"/>
</service>
