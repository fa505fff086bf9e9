apiVersion: v2
name: zookeeper
version: 0.1.0
