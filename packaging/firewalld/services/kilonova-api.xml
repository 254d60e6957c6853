<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Kilonova APIs</short>
  <description>The HTTP APIs of a Kilonova server.</description>
  <port port="4746" protocol="tcp"/>
</service>
