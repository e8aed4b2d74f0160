# Values for Immich's Helm chart, whose machine learning takes turns on a GPU with other services. See docs/use/recipes.md#immich.
machine-learning:
  controllers:
    main:
      rollingUpdate: {surge: "0", unavailable: "1"}  # so that an update needs no room for a second share
      containers:
        main:
          image:
            tag: v2.6.3-cuda  # the version of your server, with -cuda
          resources:
            limits:
              nvidia.com/gpu: 1
              manager.nvidia.com/memory: 1Gi
              manager.nvidia.com/max-memory: 6Gi  # needs the component borrowing
