replicas: 1
length: 10
banner: true
