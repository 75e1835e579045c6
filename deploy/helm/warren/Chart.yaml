apiVersion: v2
name: warren
description: A clustered AMQP, MQTT and STOMP broker whose queues are replicated by Raft
type: application
version: 1.4.0-dev.0
appVersion: "1.4.0.dev0"
icon: data:image/svg+xml;base64,PHN2ZyB4bWxucz0iaHR0cDovL3d3dy53My5vcmcvMjAwMC9zdmciIHZpZXdCb3g9IjAgMCAxNiAxNiI+PGNpcmNsZSBjeD0iOCIgY3k9IjgiIHI9IjciIGZpbGw9IiM2NDMiLz48L3N2Zz4=
keywords: [amqp, mqtt, stomp, broker, messaging, raft]
annotations:
  artifacthub.io/license: Apache-2.0
