services:
  environment:
    environment:
      APP_OVERRIDDEN: override
