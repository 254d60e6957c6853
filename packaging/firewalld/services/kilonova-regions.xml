<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Kilonova regions</short>
  <description>RPC and gossip between the servers of Kilonova regions.</description>
  <port port="4747" protocol="tcp"/>
  <port port="4749" protocol="tcp"/>
  <port port="4749" protocol="udp"/>
</service>
