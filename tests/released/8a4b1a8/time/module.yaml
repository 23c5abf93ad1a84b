kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.schedule.v1/ingress
spec: {id: home/schedules, clock: trusted}
