kind: fogfun.python.v1/app
spec: {file: app.py}
