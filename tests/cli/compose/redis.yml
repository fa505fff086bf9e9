services:
  replica:
    image: &image ${REDIS_IMAGE:-redis:7-alpine}
    command: redis-server /etc/redis/redis.conf --replicaof redis 6380
    volumes:
      - ./redis.conf:/etc/redis/redis.conf:ro
    depends_on: [redis]
    deploy:
      replicas: 2
  redis:
    image: *image
    command: redis-server /etc/redis/redis.conf --save ""
    volumes:
      - { type: bind, source: ./redis.conf, target: /etc/redis/redis.conf }
  sentinel:
    image: *image
    command: redis-server /etc/redis/sentinel.conf --sentinel
