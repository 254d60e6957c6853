<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Kilonova cluster</short>
  <description>RPC and gossip between Kilonova agents.</description>
  <port port="4747" protocol="tcp"/>
  <port port="4748" protocol="tcp"/>
  <port port="4748" protocol="udp"/>
</service>
