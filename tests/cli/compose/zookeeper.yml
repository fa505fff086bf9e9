version: "3.8"
services:
  zoo1: &zoo
    image: ${ZOOKEEPER_IMAGE:-zookeeper:3.9}
    environment:
      - ZOO_MY_ID=1
      - &tick ZOO_TICK_TIME=500
      - &servers ZOO_SERVERS=server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
  zoo2:
    <<: *zoo
    environment: [ZOO_MY_ID=2, *tick, *servers]
  zoo3:
    <<: *zoo
    environment: [ZOO_MY_ID=3, *tick, *servers]
