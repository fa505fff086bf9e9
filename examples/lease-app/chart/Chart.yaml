apiVersion: v2
name: lease-app
version: 0.1.0
