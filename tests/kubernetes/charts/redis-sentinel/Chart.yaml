apiVersion: v2
name: redis-sentinel
version: 0.1.0
